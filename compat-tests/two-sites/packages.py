"""Debian's web and name servers. They are only unpacked, so no package script runs and no daemon starts on the machine."""
import os
from unittest import mock

from testkit import debian, stage
from testkit.deployment import programs

PACKAGES = ("nginx", "nginx-common", "unbound", "bind9", "bind9-libs", "pdns-recursor", "libboost-context1.74.0", "libevent-2.1-7",
            "libfstrm0", "libjemalloc2", "libjson-c5", "liblmdb0", "libluajit-5.1-2", "libmaxminddb0", "libnghttp2-14", "libpci3",
            "libprotobuf-c1", "libpython3.11", "libsensors5", "libsnmp40", "libsodium23", "libuv1", "libwrap0", "libxml2")
ROOT = stage.DEPS / "debian-two-sites"


def install():
    """Sets the environment in which the hosts find the programs."""
    stage.need("nsenter", "ip", "curl", "openssl")
    programs.install()
    debian.unpacked("two-sites", *PACKAGES)
    os.environ["LD_LIBRARY_PATH"] += f":{debian.environment(ROOT)['LD_LIBRARY_PATH']}"
    os.environ["PATH"] = f"{ROOT}/usr/sbin:{os.environ['PATH']}"


def download():
    with mock.patch.dict(os.environ):
        install()
