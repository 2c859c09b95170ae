"""Runs a plan in its own namespaces, and shortens a plan that fails."""
import os
import re
import shutil
import subprocess
import sys

from testkit import deps, released, stage
from testkit.machines.network import PREFIX
from testkit.profile_clients import install_sasl

from .play import NOT_JUDGED

ATTEMPTS = 3


def prepare(plan):
    """Installs what the plan needs, because its namespace has no network. Returns the variables for its process."""
    stage.need("cc", "ip", "nsenter", "openssl", "setpriv", "ss", "tc", "unshare")
    if os.geteuid() != 0:
        raise stage.Missing("the namespaces require root")
    stage.disk_store_binary()
    names = {event.name for step in plan.steps for event in step.values()}
    if plan.shape.profile.authentication != "none":
        install_sasl()
    if "migration" in names:
        deps.java_server()
    return {"RELEASED": str(released.program())} if "upgrade" in names else {}


def run(plan, folder, server=None):
    """Returns the exit status of `play` and its output. Only a measured stall of the machine repeats the plan.

    `server` replaces the binary under test on the members, but not for the commands.
    """
    variables = os.environ | prepare(plan) | {"PYTHONPATH": f"{stage.TESTS / 'lib'}:{stage.TESTS}"}
    variables |= {"PRODUCTION_SERVER": str(server)} if server else {}
    variables.pop("TEST_OUTER_NETWORK", None)
    command = [*PREFIX, sys.executable, "-m", "production.play", folder, str(plan.seed), ",".join(map(str, plan.numbers))]
    for _ in range(ATTEMPTS):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        with open(folder / "steps.log", "w") as log:
            status = subprocess.run(command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log).returncode
        output = (folder / "steps.log").read_text()
        if status != NOT_JUDGED:
            break
        # The next attempt replaces the logs.
        stage.report_retry(f"seed {plan.seed}: " + "; ".join(re.findall(r"(?:VIOLATION|not judged): .*", output)))
    return status, output


def shrink(numbers, fails):
    """Drops events while `fails` holds for the rest. Later events are tried first, because most follow the failure."""
    numbers = list(numbers)
    for number in reversed(list(numbers)):
        rest = [other for other in numbers if other != number]
        if fails(rest):
            numbers = rest
    return numbers


def replay_command(plan):
    return f"make production PRODUCTION_SEED={plan.seed} PRODUCTION_EVENTS={','.join(map(str, plan.numbers)) or 'none'}"
