"""Checks what an operator sees during an incident and after its remedy."""
import contextlib
import dataclasses
import re
import time
from collections.abc import Callable, Sequence

from testkit import eventually, servers, stage

from .testbed import Host, Testbed

# An overloaded machine really causes these findings.
OVERLOAD = ("cpu-starvation", "slow-fsync", "disk-stalled", "leader-distant")
GUIDE = stage.ROOT / "docs/operating/troubleshooting.md"

Fault = Callable[[Testbed], contextlib.AbstractContextManager[object]]


@dataclasses.dataclass(frozen=True)
class Incident:
    """Entering `fault` injects the fault, and leaving it applies the remedy. One line must match every pattern in `facts`."""

    fault: Fault
    facts: Sequence[str]
    setup: Sequence[Callable[[Testbed], object]] = ()
    # A finding about rejected clients ends only after a minute without a rejection.
    quiet_seconds: int = 0


@dataclasses.dataclass(frozen=True)
class Finding:
    text: str
    code: str


def findings(bed: Testbed, host: Host) -> list[Finding]:
    status = host.paddock("status")
    assert status.returncode in (0, 1), status
    found = []
    for line in status.stdout.splitlines():
        if line.startswith("Finding:"):
            parts = re.fullmatch(r"Finding: (.+) \[([a-z0-9-]+)\]", line)
            assert parts, f"a finding has no code: {line}"
            found.append(Finding(*parts.groups()))
    return [finding for finding in found if not (bed.busy and finding.code in OVERLOAD)]


def metrics(bed: Testbed, host: Host) -> set[str]:
    """The codes whose metric is not zero."""
    names = re.findall(r"^zk_paddock_findings_(\w+)\t[1-9]", servers.four_letter(host, "mntr", bed.seconds), re.MULTILINE)
    return {name.replace("_", "-") for name in names} - set(OVERLOAD if bed.busy else ())


def documented_codes() -> set[str]:
    return set(re.findall(r"^### ([a-z0-9-]+)$", GUIDE.read_text(), re.MULTILINE))


def assert_clean(bed: Testbed) -> None:
    for host in bed.hosts:
        found = metrics(bed, host) or findings(bed, host)
        assert not found, f"{host.name} reports {found}"


def report(bed: Testbed) -> None:
    for host in bed.hosts:
        status = host.paddock("status")
        lines = [f"status: {line}" for line in (status.stdout + status.stderr).splitlines()]
        for line in lines + [f"log: {line}" for line in host.warnings()[-6:]]:
            print(host.name, line.replace(str(host.folder), ""))


def named_cause(bed: Testbed, facts: Sequence[str]) -> tuple[Host, Finding]:
    def has_facts(host: Host, line: str) -> bool:
        # The directory is named after the case and the host, and must not supply a fact.
        line = line.replace(str(host.folder), "").replace(str(bed.folder), "")
        return all(re.search(fact, line, re.IGNORECASE) for fact in facts)

    logging = [host for host in bed.hosts if any(has_facts(host, line) for line in host.warnings())]
    assert logging, f"no warning has the facts {facts}"
    for host in logging:
        for finding in findings(bed, host):
            if has_facts(host, finding.text):
                return host, finding
    raise AssertionError(f"a warning has the facts {facts}, but no finding has")


def assert_consistent(bed: Testbed, host: Host, finding: Finding) -> None:
    """The log and the metric must agree with `status`. Counts and client ports may change after the log line."""
    if host.running():
        numbers = re.compile(r" \([^()]*\d[^()]*\)|0x[0-9a-f]+|[\d.]+")
        assert any(numbers.sub("", finding.text) in numbers.sub("", line) for line in host.warnings()), f"the log lacks {finding}"
    if host.serves():
        assert finding.code in metrics(bed, host), f"mntr lacks {finding.code}"


def prepare(incident: Incident, bed: Testbed) -> None:
    for step in incident.setup:
        step(bed)
    bed.start()
    eventually(lambda: assert_clean(bed), bed.seconds, 1)
    for host in bed.hosts:
        host.log_start = len(host.log_text())


def check(incident: Incident, bed: Testbed) -> None:
    try:
        prepare(incident, bed)
        with incident.fault(bed):
            began = time.monotonic()
            host, finding = eventually(lambda: named_cause(bed, incident.facts), bed.seconds, 1)
            print(f"Named after {time.monotonic() - began:.0f} s on {host.name}: {finding.text} [{finding.code}]")
            eventually(lambda: assert_consistent(bed, *named_cause(bed, incident.facts)), bed.seconds, 1)
            # Consequences appear later than the cause, and the remedy must end their findings too.
            time.sleep(max(0, began + 15 - time.monotonic()))
            report(bed)
            codes = {finding.code for host in bed.hosts for finding in findings(bed, host)}
        bed.wait_serving(*bed.hosts)
        began = time.monotonic()
        eventually(lambda: assert_clean(bed), incident.quiet_seconds + (bed.seconds if bed.busy else 10), 1)
        print(f"Clean {time.monotonic() - began:.0f} s after all servers served again")
    except AssertionError:
        print("At the failure:")
        report(bed)
        raise
    assert codes <= documented_codes(), f"{GUIDE.name} has no heading for {codes - documented_codes()}"
