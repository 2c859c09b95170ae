"""MariaDB, HAProxy and PostgreSQL from Debian's packages, and Patroni."""
import os
import subprocess
import sys

import debian
import deps
import stage

PACKAGES = ("mariadb-server-core", "mariadb-client", "mariadb-client-core", "libmariadb3", "libaio1", "liburing2", "libnuma1", "libedit2",
            "libncurses6", "haproxy", "liblua5.3-0", "libopentracing-c-wrapper0", "libopentracing1", "libfaketime",
            "python3-pymysql")
POSTGRESQL = ("postgresql-15", "postgresql-client-15", "libpq5", "libxslt1.1")
PATRONI = ("patroni[zookeeper]==4.1.5", "psycopg2-binary==2.9.13")
ROOT = stage.DEPS / "debian-agent"


def install():
    """Sets the environment in which the cases find the programs."""
    debian.unpacked("agent", *PACKAGES)
    os.environ.update(debian.environment(ROOT), PYTHONPATH=str(ROOT / "usr/lib/python3/dist-packages"))
    os.environ["PATH"] = f"{ROOT}/usr/sbin:{os.environ['PATH']}"


def patroni():
    """The folders of PostgreSQL and of Patroni."""
    folder = stage.DEPS / "agent-patroni"
    with deps.locked(folder.name):
        if not (folder / "patroni").exists():
            subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder, *PATRONI], check=True)
    return debian.unpacked("postgresql", *POSTGRESQL), folder
