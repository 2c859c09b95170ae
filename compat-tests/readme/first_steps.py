"""Runs the blocks of a tutorial in one shell, and compares what each prints with the `text` block that follows it."""
import contextlib
import os
import re
import signal
import subprocess

from testkit import languages, stage

STEP = re.compile(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```\n)?", re.MULTILINE | re.DOTALL)
END_OF_STEP = "-- end of a step --"
# Where this notice of the shell appears depends on timing.
JOB_NOTICE = re.compile(r"^bash: line \d+: +\d+ Killed .*\n", re.MULTILINE)
INSTALL_KAZOO = re.compile(r"^python3 -m venv venv && venv/bin/pip install .*kazoo$", re.MULTILINE)
SECONDS = 180


def matches(shown, printed):
    """Whether the texts are equal, where `…` stands for one word."""
    return re.fullmatch(r"\S+".join(map(re.escape, shown.split("…"))), printed) is not None


def outputs(scripts, folder, environment):
    """What each script has printed, as far as the shell came."""
    log_path = folder / "first-steps.log"
    script = "".join(f"{text}echo '{END_OF_STEP}'\n" for text in scripts)
    with open(log_path, "wb") as log:
        shell = subprocess.Popen(["bash", "-c", script], cwd=folder, env=environment | {"TMPDIR": str(folder)},
                                 stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(SECONDS)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    return JOB_NOTICE.sub("", log_path.read_text(errors="replace")).split(END_OF_STEP + "\n")


def results(page, folder, environment):
    """The first line of each block, with a complaint or None. A block without a `text` block must print nothing."""
    # The environment of the stage `clients` has kazoo already.
    languages.python(stage.TESTS / "clients" / "python")
    page = INSTALL_KAZOO.sub(f"ln -s '{languages.HOME}/python/venv' venv", page)
    steps = STEP.findall(page)
    *printed, unfinished = outputs([script for script, _ in steps], folder, environment)
    for number, (script, shown) in enumerate(steps):
        title = script.splitlines()[0]
        if number == len(printed):
            yield title, f"did not come to its end, and printed:\n{unfinished}"
            return
        yield title, None if matches(shown, printed[number]) else f"the page shows:\n{shown}but it printed:\n{printed[number]}"
