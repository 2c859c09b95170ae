"""A root agent beside a database server that runs as another user, as with the distributions' packages."""
import os

from testkit.machines.mariadb import Database
from testkit.machines.network import Network, wait

from .recipes import diverge, edit, lead, servers, set_up

USER = 54321
LOGIN = "[client]\nuser=admin\n" + r"""password='a "b#\\c'"""
SECRET = b"only root may read this"


def pair(network: Network, kind: str) -> tuple[Database, Database]:
    db1, db2 = servers(network, kind, "secure-file-priv=/run/mysqld\n", user=USER)
    db1.load("INSERT INTO shop.numbers VALUES (1)")
    for host in (db1, db2):
        (host.disk / "lost+found").mkdir(0o700)
    return db1, db2


def take_over(standby: Database, master: Database) -> None:
    lead(standby, master)
    assert standby.insert(2)
    wait("equal rows", lambda: master.rows() == standby.rows() == {1, 2})


def physical(network: Network, kind: str) -> None:
    """The old data moves to another disk, together with the files that package scripts and operators have left."""
    db1, db2 = pair(network, kind)
    (db1.disk / "left-by-root").mkdir(0o700)
    said = set_up(db1, db2)
    assert "by a physical copy" in said, said
    (db2.disk / "private").touch(0o600)
    (db2.disk / "private").write_bytes(SECRET)
    diverge(db2)
    db2.command("rebuild", "db")
    assert "by a physical copy" in db2.log()
    assert not (db2.disk / ".paddock").exists(), db2.log()
    (kept,) = db2.folder.glob("state/db-before-rebuild-*")
    table, private = (kept / "shop/numbers.ibd").stat(), (kept / "private").stat()
    assert table.st_size and table.st_uid == USER and kept.stat().st_mode & 0o077 == 0
    assert (private.st_uid, private.st_mode & 0o777, (kept / "private").read_bytes()) == (0, 0o600, SECRET)
    assert {(path.lstat().st_uid, path.lstat().st_gid) for path in db2.disk.rglob("*") if path.name != "lost+found"} == {(USER, USER)}
    take_over(db2, db1)


def dump(network: Network, kind: str) -> None:
    db1, db2 = pair(network, kind)
    edit(db2, db2.control(), "")
    set_up(db1, db2)
    diverge(db2)
    db2.command("rebuild", "db")
    assert "by a dump whose checksums are equal" in db2.log()
    (kept,) = db2.folder.glob("state/db-before-rebuild-*.sql")
    assert b"(-1)" in kept.read_bytes() and kept.stat().st_mode & 0o077 == 0
    take_over(db2, db1)


def private_files(network: Network, kind: str) -> None:
    """The source's backup logs in through root-only option files, but cannot follow a link to a root-only file."""
    db1, db2 = pair(network, kind)
    for host in (db1, db2):
        host.sql(r"""SET sql_log_bin = 0; GRANT ALL ON *.* TO admin@localhost IDENTIFIED BY 'a "b#\\c' WITH GRANT OPTION""")
        for name, text in (("admin.cnf", f"!include {host.folder}/login.cnf"), ("login.cnf", LOGIN)):
            (host.folder / name).touch(0o600)
            (host.folder / name).write_text(f"{text}\n")
        edit(host, "password_file", 'defaults_file = "admin.cnf"\npassword_file')
    said = set_up(db1, db2)
    assert "by a physical copy" in said, said
    db1.run("sh", "-ec", f"umask 077; echo {SECRET.decode()} > /run/secret")
    for link in (db1.disk / "shop/stolen.opt", db1.disk / "shop/stolen.MYD"):
        link.symlink_to("/run/secret")
        os.lchown(link, USER, USER)
    db2.command("rebuild", "db")
    assert not any(SECRET in file.read_bytes() for file in (db2.disk / "shop").iterdir())
    assert "backup" not in db1.run("ls", "/run/paddock-agent")
    take_over(db2, db1)
