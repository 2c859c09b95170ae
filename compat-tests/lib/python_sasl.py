"""pure-sasl and its Kerberos binding, which kazoo needs for SASL. PyPI has the binding only as C source."""
import os
import pathlib
import sys

import debian
import installs
import kdc
import stage

REQUIREMENTS = ("pure-sasl==0.6.2", "kerberos==1.3.1")


def build(folder: pathlib.Path) -> None:
    stage.need("cc")
    root = debian.unpacked("kerberos-headers", "krb5-multidev", "libkrb5-dev", "comerr-dev", *kdc.PACKAGES)
    libraries = next(root.glob("usr/lib/*/libkrb5.so")).parent
    path = f"{root}/usr/bin{os.pathsep}{os.environ['PATH']}"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--target", folder, *REQUIREMENTS]
    installs.install(*pip, PATH=path, CPATH=f"{root}/usr/include", LIBRARY_PATH=str(libraries))


def folder() -> pathlib.Path:
    """The directory for the module path of this Python version."""
    return installs.cached("-".join([*REQUIREMENTS, sys.implementation.cache_tag]).replace("==", "-"), build)
