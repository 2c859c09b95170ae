"""Real clients with a backlog at one request a second.

Each program in clients/ takes ADDRESS and PATH, asks for a session timeout of 6 s, creates the ephemeral PATH, and sends 1,000 `exists` at
once. It prints `reply` for each answer, and `lost` for an error or a lost connection.
"""
import pathlib
import time

from testkit import deps, languages, servers, stage, wait_for, zk

SOURCES = pathlib.Path(__file__).resolve().parent / "clients"
TIMEOUT_SECONDS = 6
TIMEOUTS = 10
# The server ends sessions at its ticks, and this test polls.
SLACK_SECONDS = 2


def build() -> dict[str, list[str]]:
    """The command of each client, by its name."""
    stage.need("cargo")
    rust = stage.DEPS / "clients" / "rust"
    languages.command(["cargo", "build", "--locked", "--target-dir", rust], cwd=SOURCES / "rust")
    return {
        "java": deps.java_command(deps.DEFAULT_VERSION, str(SOURCES / "Held.java"), log_level="WARN"),
        "kazoo": [languages.python(stage.TESTS / "clients" / "python")[0][0], str(SOURCES / "held.py")],
        "go": languages.go(SOURCES / "go", "held")[0],
        "c": languages.c(SOURCES / "c", "held")[0],
        "rust": [str(rust / "debug" / "held")],
    }


def check(server: servers.Server, commands: dict[str, list[str]]) -> None:
    """No client loses its connection in ten timeouts. Killed then, each loses its lock after about one."""
    logs = {name: server.folder / f"{name}.log" for name in commands}
    processes = [servers.launch([*command, server.address, f"/{name}"], server.folder, logs[name]) for name, command in commands.items()]
    observer = zk.Client(server.host, server.port, 60_000)

    def locks() -> set[str]:
        return set(observer.children("/")) & commands.keys()

    def said(word: str) -> dict[str, int]:
        return {name: log.read_text().splitlines().count(word) for name, log in logs.items()}

    wait_for(lambda: locks() == commands.keys(), "the locks", 60)
    before, began = said("reply"), time.monotonic()
    while time.monotonic() - began < TIMEOUTS * TIMEOUT_SECONDS:
        assert locks() == commands.keys() and not any(said("lost").values()), said("lost")
        time.sleep(1)
    seconds, replies = time.monotonic() - began, {name: count - before[name] for name, count in said("reply").items()}
    print(f"  no connection lost in {seconds:.0f} s; replies: {replies}")
    assert all(0.8 * seconds < count < seconds + 5 for count in replies.values())
    for process in processes:
        process.kill()
    began = time.monotonic()
    wait_for(lambda: not locks(), "the end of the locks", TIMEOUT_SECONDS + SLACK_SECONDS)
    print(f"  killed, all have lost their locks after {time.monotonic() - began:.1f} s of a timeout of {TIMEOUT_SECONDS} s")
