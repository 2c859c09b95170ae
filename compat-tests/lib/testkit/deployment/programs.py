"""MariaDB, MySQL 9, HAProxy and PostgreSQL from Debian's packages, MySQL 8 from conda-forge, and Patroni."""
import os
import pathlib
import shutil
import subprocess
import sys

from testkit import debian, deps, stage

PACKAGES = ("mariadb-server-core", "mariadb-client", "mariadb-client-core", "libmariadb3", "libaio1", "liburing2", "libnuma1", "libedit2",
            "libncurses6", "haproxy", "liblua5.3-0", "libopentracing-c-wrapper0", "libopentracing1", "libfaketime", "mariadb-backup")
MYSQL = {"mysql-8.0": "8.0.33", "mysql-8.4": "8.4.2"}
# The databases of later Debian releases, each with its suite and its packages.
NEWER = {
    "mariadb-11.8": ("trixie", "mariadb-server-core,mariadb-client,mariadb-backup"),
    "mysql-9": ("sid", "mysql-server-core,mysql-server,mysql-client"),
}
NEWER_PROGRAMS = ("mariadbd", "mariadb", "mariadb-dump", "mariadb-backup", "mbstream", "my_print_defaults", "resolveip", "mysqld", "mysql",
                  "mysqldump", "mysqlbinlog")
KINDS = ("mariadb", "mariadb-11.8", *MYSQL, "mysql-9")
POSTGRESQL = ("postgresql-15", "postgresql-client-15", "libpq5", "libxslt1.1")
PATRONI = ("patroni[zookeeper]==4.1.6", "psycopg2-binary==2.9.13")
ROOT = stage.DEPS / "debian-agent"


def mysql(kind: str) -> pathlib.Path:
    """The folder of a version of MySQL."""
    folder = stage.DEPS.resolve() / f"mysql-{MYSQL[kind]}"
    with deps.locked(folder.name):
        if not (folder / "complete").exists():
            stage.need("micromamba")
            shutil.rmtree(folder, ignore_errors=True)
            packages = [f"mysql-{part}={MYSQL[kind]}" for part in ("server", "client")]
            debian.run(["micromamba", "create", "-q", "-y", "-p", str(folder), "-c", "conda-forge", *packages], folder.parent)
            (folder / "complete").touch()
    return folder


def from_newer_debian(kind: str) -> pathlib.Path:
    """The folder of a database. Its programs need their release's C library, so each is started by a loader that has its name."""
    suite, packages = NEWER[kind]
    folder = stage.DEPS.resolve() / f"debian-{kind}"
    with deps.locked(folder.name):
        if not (folder / "complete").exists():
            stage.need("debootstrap")
            shutil.rmtree(folder, ignore_errors=True)
            debian.run(["debootstrap", "--download-only", "--variant=minbase", f"--include={packages}", suite, str(folder)], folder.parent)
            for package in folder.glob("var/cache/apt/archives/*.deb"):
                if package.name.startswith(("lib", "mariadb", "mysql", "zlib")):
                    debian.run(["dpkg-deb", "-x", str(package), "."], folder)
            loader = next(folder.glob("usr/lib/*-linux-gnu/ld-linux-*"))
            for name in NEWER_PROGRAMS:
                for program in [found for found in folder.glob(f"usr/*bin/{name}") if not found.is_symlink()]:
                    real = program.rename(f"{program}.real")
                    program.write_text(f'#!/bin/sh\nexec {shutil.copy(loader, folder / name)} --library-path {loader.parent} {real} "$@"\n')
                    program.chmod(0o755)
            (folder / "complete").touch()
    return folder / "usr"


def home(kind: str) -> pathlib.Path:
    """The folder above a database's `bin`."""
    if kind in NEWER:
        return from_newer_debian(kind)
    return mysql(kind) if kind in MYSQL else ROOT / "usr"


def install(*kinds):
    """Sets the environment in which the cases find the programs. It installs MariaDB, and each database that `kinds` names."""
    for kind in set(kinds) & set(KINDS):
        home(kind)
    debian.unpacked("agent", *PACKAGES)
    os.environ.update(debian.environment(ROOT))
    os.environ["PATH"] = f"{ROOT}/usr/sbin:{os.environ['PATH']}"


def patroni():
    """The folders of PostgreSQL and of Patroni."""
    folder = stage.DEPS / "agent-patroni"
    with deps.locked(folder.name):
        if not (folder / "patroni").exists():
            subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder, *PATRONI], check=True)
    return debian.unpacked("postgresql", *POSTGRESQL), folder
