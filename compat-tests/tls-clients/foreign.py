"""The clients of the matrix. Each takes a list of attempts and returns "served" or "refused" for each.

Programs that start slowly get all attempts on standard input, one a line with tabs between the fields, and print one outcome a line.
"""
import pathlib
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from testkit import deps, languages, stage
from testkit.commands import C_SOURCE, build_c, run

HERE = pathlib.Path(__file__).resolve().parent


class Attempt(NamedTuple):
    address: str
    ca: pathlib.Path
    store: pathlib.Path | None


def in_one_process(command, attempts):
    done = run(*command, text="".join("\t".join(str(field) for field in attempt if field) + "\n" for attempt in attempts))
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout.split()


def each(function, attempts):
    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(lambda attempt: function(*attempt), attempts))


def java(attempts, version=deps.DEFAULT_VERSION):
    return in_one_process(deps.java_command(version, HERE / "Attempts.java", log_level="OFF"), attempts)


def java_3_8(attempts):
    return java(attempts, "3.8.7")


def kazoo(attempts):
    (python, _), _ = languages.python(stage.TESTS / "clients" / "python")
    return in_one_process([python, HERE / "attempts.py"], attempts)


def c(attempts):
    source = HERE / "attempt.c"
    program = languages.once("c-tls", C_SOURCE + source.read_text(), lambda folder: build_c(folder, source)) / "attempt"

    def attempt(address, ca, store):
        done = run(program, address, f"{ca},{store},{store},unused")
        return done.stdout.strip() or f"exit code {done.returncode}"

    return each(attempt, attempts)


def openssl(attempts):
    def attempt(address, ca, store):
        checks = ["-CAfile", ca, "-verify_return_error", "-verify_ip", address.split(":")[0]]
        done = run("openssl", "s_client", "-quiet", "-connect", address, *checks, *(["-cert", store] if store else []), text="srvr")
        return "served" if "Mode: standalone" in done.stdout else "refused"

    return each(attempt, attempts)


def shell(attempt, *words, text=""):
    store = ["--tls-cert", attempt.store] if attempt.store else []
    return run(stage.paddock_binary(), "cli", "--server", attempt.address, "--tls-ca", attempt.ca, *store, *words, text=text)


def paddock(attempts):
    return each(lambda *fields: "served" if "zookeeper" in shell(Attempt(*fields), "ls", "/").stdout else "refused", attempts)
