"""Running commands and the blocks of the manual, and waiting for conditions."""
import os
import signal
import subprocess

import waiting

from testkit import code_blocks, stage

COMMAND_SECONDS = 300
WAIT_SECONDS = 120
executed = set()


def attempt(*command, seconds=COMMAND_SECONDS, **options):
    """Exit code and output."""
    with subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", start_new_session=True, **options) as process:
        try:
            output = process.communicate(timeout=seconds)[0]
        except subprocess.TimeoutExpired as late:
            raise AssertionError(f"{command} does not end: {(late.output or b'')[-3000:]}") from None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
    return process.returncode, output


def run(*command, code=0, **options):
    got, output = attempt(*command, **options)
    assert got == code, f"{command} ended with {got}\n{output[-3000:]}"
    return output


def succeeds(*command):
    return attempt(*command)[0] == 0


def wait_for(what, condition):
    return waiting.wait_for(condition, what, WAIT_SECONDS, pause=0.3, errors=(OSError,))


def blocks(page):
    """The blocks of commands of a page, by page, heading and number below the heading."""
    sections = (stage.ROOT / "docs" / "operating" / f"{page}.md").read_text().split("\n## ")
    return {(page, section.split("\n")[0], number): text
            for section in sections for number, text in enumerate(code_blocks(section))}


def manual(page, heading, number=0):
    """The command line that runs one block."""
    executed.add((page, heading, number))
    return ["bash", "-e", "-o", "pipefail", "-c", blocks(page)[page, heading, number]]


def all_blocks_ran(*pages):
    left = {key for page in pages for key in blocks(page)} - executed
    assert not left, left
