"""The scenario programs of this stage: how each is built, and which profiles its client supports."""
import os
import pathlib
import sys
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from testkit import commands, languages, python_sasl

HERE = pathlib.Path(__file__).resolve().parent


class Program(NamedTuple):
    """`build` returns the command and its environment. `language` is a name for --lang."""

    language: str
    build: Callable
    has_tls: bool = True
    has_sasl: bool = True

    def missing_feature(self, profile):
        """What the client would need to connect in this profile, or None. A unified port also accepts plaintext."""
        if profile.authentication != "none" and not self.has_sasl:
            return "SASL"
        if profile.transport in ("tls", "mutual-tls") and not self.has_tls:
            return "TLS"
        return None


def kazoo(handler):
    command, environment = languages.python(HERE / "python")
    requirements = HERE / "python" / "handlers.txt"
    pip = [command[0], "-m", "pip", "--disable-pip-version-check", "-q", "install", "-r", requirements, "--target"]
    handlers = languages.once("kazoo-handlers", requirements.read_text() + sys.version, lambda folder: languages.command([*pip, folder]))
    sasl = python_sasl.folder()
    return command, environment | {"KAZOO_HANDLER": handler, "PYTHONPATH": f"{handlers}{os.pathsep}{sasl}"}


def c():
    text = "".join(path.read_text() for path in sorted(HERE.glob("c/*.[ch]")))
    arguments = [*sorted(HERE.glob("c/*.c")), "-std=c23", "-O1", "-g", "-Wall", "-Wextra", "-Werror"]
    folder = languages.once("c-scenario", commands.C_SOURCE + text, lambda folder: commands.build_c(folder, *arguments))
    return [str(folder / "attempt")], os.environ | commands.c_sasl_environment()


ALL = {
    **{f"kazoo-{handler}": Program("python", partial(kazoo, handler)) for handler in ("threading", "gevent", "eventlet")},
    "c": Program("c", c),
    "go": Program("go", partial(languages.go, HERE / "go"), has_sasl=False),
    "node": Program("node", partial(languages.node, HERE / "node"), has_tls=False, has_sasl=False),
}
