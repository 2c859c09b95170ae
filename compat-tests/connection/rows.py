"""The table's rows: for each command, a function that runs it and checks its effect. A refusal raises CommandFailed."""
import re
from collections.abc import Callable

from testkit import HOST, free_port, retry

from .hosts import NAMES, SECONDS, CommandFailed, Shell, new_directory, private_copy
from .sites import SECRET, Session, Site

# A lease must survive the stalls of a busy machine.
SESSION = "--session-timeout 60s"


def cli(site: Site, shell: Shell) -> None:
    assert SECRET in shell.run("cli", "get /app")


def watch(site: Site, shell: Shell) -> None:
    shell.run("watch", f"{SESSION} /app", until=lambda text: SECRET in text)


def lock(site: Site, shell: Shell) -> None:
    assert "running" in shell.run("lock", f"{SESSION} {site.new_path()} -- echo running")


def elect(site: Site, shell: Shell) -> None:
    assert "running" in shell.run("elect", f"{SESSION} {site.new_path()} --value v -- echo running")


def render(site: Site, shell: Shell) -> None:
    template = new_directory(shell.user) / "template"
    template.write_text('{{ text("/app") }}')
    assert SECRET in shell.run("render", f"--session-timeout {15 if shell.expects_refusal else 60}s {template}")


def bench(site: Site, shell: Shell) -> None:
    shell.run("bench", "set --connections 3 --keys 3 --warm-up 0s --operations 10")


def status(site: Site, shell: Shell) -> None:
    assert "Mode: " in shell.run("status")


def status_of_ensemble(site: Site, shell: Shell) -> None:
    """A member that answers late, as on a busy machine, is shown without its role."""
    def shows_all_roles() -> bool:
        output = shell.run("status", "--ensemble", statuses=(0, 3))
        return all(re.search(f"{name}.*(leader|follower)", output) for name in NAMES.values())

    retry(shows_all_roles, "a report with all members", 30)


def top(site: Site, shell: Shell) -> None:
    assert "/app" in shell.run("top", "--by size")


def sessions(site: Site, shell: Shell) -> None:
    assert site.session.id in shell.run("sessions")


def expire_session(site: Site, shell: Shell) -> None:
    session = site.session_to_expire = site.session_to_expire or Session(site)
    assert session.name in site.session.read("ls /")["children"], "a refused command has expired the session"
    shell.run("expire-session", session.id)
    site.session_to_expire = None
    assert session.name not in site.session.read("ls /")["children"]


def transfer_leader(site: Site, shell: Shell) -> None:
    def transfer() -> bool:
        try:
            shell.run("transfer-leader", str(successor))
        except CommandFailed as failure:
            # The leader gives its successor one second, which a busy machine can exceed.
            if "has not caught up" in failure.output:
                return False
            raise
        return True

    successor = site.leader() % len(NAMES) + 1
    retry(transfer, "the leadership transfer", SECONDS)
    assert site.leader() == successor


def scrub(site: Site, shell: Shell) -> None:
    shell.run("scrub")


def reload(site: Site, shell: Shell) -> None:
    assert "Reloaded" in shell.run("reload")


def member_list(site: Site, shell: Shell) -> None:
    output = shell.run("member list")
    assert all(name in output for name in NAMES.values())


def changes(site: Site, shell: Shell) -> None:
    assert SECRET in shell.run("changes", "/app --after 0 --no-follow")


def history(site: Site, shell: Shell) -> None:
    assert SECRET in shell.run("history", "/app")


def archive(site: Site, shell: Shell) -> None:
    target = new_directory(shell.user) / "archive"
    shell.run("archive", str(target), until=lambda text: "stored a base" in text)
    shell.with_options("").run("archive verify", str(target))


def delete_a_znode(site: Site) -> tuple[str, int]:
    """Returns its path and the zxid of the deletion."""
    parent = site.new_path()
    path = f"{parent}/deleted"
    site.session.call(f"create {parent} '' auth::cdrwa")
    site.session.call(f"create {path} {SECRET} auth::cdrwa")
    site.session.call(f"delete {path}")
    return path, site.session.call(f"stat {parent}")["pZxid"]


def undo(site: Site, shell: Shell) -> None:
    path, zxid = delete_a_znode(site)
    shell.run("undo", f"{path} --deletion {zxid}..{zxid} --yes")
    assert site.session.read(f"get {path}")["data"] == SECRET


def restore(site: Site, shell: Shell) -> None:
    path, zxid = delete_a_znode(site)
    shell.run("restore", f"--path {path} --before-zxid {zxid} --yes")
    assert site.session.read(f"get {path}")["data"] == SECRET


def backup(site: Site, shell: Shell) -> None:
    target = new_directory(shell.user) / "backups"
    output = shell.run("backup", str(target))
    if "is not known" in output and not shell.expects_refusal:
        raise CommandFailed(f"paddock backup {shell.options} {target}", 0, output)
    assert any(SECRET.encode() in path.read_bytes() for path in target.rglob("*") if path.is_file())


def migrate(site: Site, shell: Shell, command: str, arguments: str) -> None:
    """`--config` names no servers for these commands."""
    if "PADDOCK_SERVER" not in shell.variables:
        shell = shell.exporting(**site.addresses(NAMES))
    shell.run(f"migrate {command}", f"--timeout {1 if shell.expects_refusal else 60} {arguments}")


def migrate_check(site: Site, shell: Shell) -> None:
    migrate(site, shell, "check", "")


def migrate_verify(site: Site, shell: Shell) -> None:
    migrate(site, shell, "verify", f"--member 1 --to {'java' if site.kind == 'java' else 'paddock'}")


def config(site: Site, shell: Shell) -> None:
    """The command notices a limit that is too low only if a member answers, within two seconds."""
    file = new_directory(shell.user) / "zoo.cfg"
    file.write_text(site.config.read_text() + "paddock.maxSessions=1\n")

    def compare() -> bool:
        output = shell.with_options("").run("config", str(file), statuses=(0, 2))
        if re.search("--tls-cert|PADDOCK_TLS_CERT", output):
            raise CommandFailed(f"paddock config {file}", 0, output)
        return "the ensemble has about" in output

    retry(compare, "the comparison with the running ensemble", 30)


def agent(site: Site, shell: Shell) -> None:
    """The agent takes the equivalents of the variables from its own file."""
    folder = new_directory(shell.user)
    variables = shell.variables
    lines = [f'servers = "{variables["PADDOCK_SERVER"]}"', 'session_timeout = "60s"', f'dir = "{folder}"', f'root = "{site.new_path()}"']
    lines += [f'listen = "{HOST}:{free_port()}"', 'copy.paths = ["/app/copied"]']
    lines += [f'tls.{key} = "{variables[name]}"' for key in ("ca", "cert") if (name := f"PADDOCK_TLS_{key.upper()}") in variables]
    if "PADDOCK_SASL_KERBEROS" in variables:
        lines.append("sasl.kerberos = true")
    if "PADDOCK_AUTH" in variables:
        (folder / "auth").write_text(variables["PADDOCK_AUTH"])
        lines.append(f'auth_file = "{private_copy(folder / "auth", shell.user)}"')
    (folder / "agent.toml").write_text("\n".join(lines))
    shell.run("agent", f"--config {folder}/agent.toml", until=lambda _: (folder / "copy/current/app/copied/@data").exists())


ROWS: dict[str, Callable[[Site, Shell], None]] = {
    "cli": cli, "watch": watch, "lock": lock, "elect": elect, "render": render, "bench": bench, "status": status,
    "status --ensemble": status_of_ensemble, "top": top, "sessions": sessions, "expire-session": expire_session,
    "transfer-leader": transfer_leader, "scrub": scrub, "changes": changes, "history": history, "archive": archive, "undo": undo,
    "restore --path": restore, "backup": backup, "migrate check": migrate_check, "migrate verify": migrate_verify, "config": config,
    "agent": agent, "reload": reload, "member list": member_list,
}
# These commands connect with the code of `member list`.
LIKE_MEMBER_LIST = {"member-add", "member-remove", "member-ok-to-stop", "restart"}
# These commands use files or the data directory, and have no option that names a server. The agent's subcommands share its file.
WITHOUT_ROW = (
    "agent-*", "archive-list", "archive-verify", "backup-list", "backup-verify", "completions", "config-show", "dev", "entry-point",
    "initialize", "log", "log-*", "man", "member", "migrate", "migrate-files", "purge", "repair", "server", "snapshot", "snapshot-*",
    "switch", "version",
)

ON_HOST = set(ROWS) - {"agent"}
ON_WORKSTATION = set(ROWS) - {"config"}
CLIENTS = {"cli", "watch", "lock", "elect", "render", "bench"}
# These commands need the user's own credentials even on a server's host.
USE_ZNODES = CLIENTS | {"undo", "restore --path", "migrate check", "migrate verify", "member list"}
READ_LOG = {"changes", "history", "archive", "undo", "restore --path"}
CONTROL = {"expire-session", "transfer-leader", "scrub", "reload"}
# From a workstation, these commands need Paddock's AdminServer.
ADMIN = READ_LOG | CONTROL | {"status --ensemble", "top", "sessions"}
# These commands can do with four-letter words, which require no login.
USE_WORDS = {"status", "migrate check", "config", "member list"}
# One command for each way of connecting. The gate uses only these with other credentials and with other kinds of server.
REPRESENTATIVES = {"cli", "status", "sessions", "undo", "backup", "migrate verify"}
# These commands would disturb other cells.
RUN_ALONE = {"expire-session", "transfer-leader"}
