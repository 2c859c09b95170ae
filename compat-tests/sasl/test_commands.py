"""Paddock's commands with both mechanisms, and those of docs/operating/kerberos-setup.md."""
import pytest
from testkit import commands, debian, kdc, servers, stage
from testkit.secured import PATIENCE, wait_for

from .logins import JAAS, PASSWORD, REQUIRED, new_ensemble, password, users


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
@pytest.mark.parametrize("mechanism", ["digest", "kerberos"])
def test_commands_log_in(site, mechanism, kind):
    if mechanism == "digest":
        module, option, secret = users("alice"), "password_file", site.file(f"\ufeff{PASSWORD}\r\n")
    else:
        module, option, secret = site.keytab("zookeeper/localhost"), "keytab", site.kdc.keytab("alice.keytab", "alice")
    address = site.server(module, REQUIRED, kind).start().address
    login = ("--sasl-user", "alice", f"--sasl-{option.replace('_', '-')}", secret)
    bench = ("bench", "set", address, "--connections", "3", "--keys", "5", "--warm-up", "0s", "--operations", "50", "--auth", "digest:a:b")
    site.paddock("cli", "--server", address, *login, "whoami", says="sasl: alice")
    site.paddock("cli", "--server", address, "ls", "/", fails=True, says="requires authentication")
    site.paddock(*bench, *login)
    site.paddock(*bench, fails=True, says="--sasl")
    agent = f'servers = "{address}"\ndir = "{site.folder}"\nrun_dir = "{site.folder}"\n'
    site.paddock("agent", "status", "--config", site.file(f'{agent}[sasl]\nuser = "alice"\n{option} = "{secret}"\n'))
    site.paddock("agent", "status", "--config", site.file(agent), fails=True)


def test_commands_wait_for_the_kdc(site):
    address = site.server(site.keytab("zookeeper/localhost"), REQUIRED).start().address
    login = ("--server", address, "--sasl-user", "alice", "--sasl-keytab", site.kdc.keytab("alice.keytab", "alice"))
    log = site.folder / "commands.log"
    site.kdc.stop()
    lock, watch = (servers.launch([stage.paddock_binary(), name, *login, *words], site.folder, log, env=site.kdc.env)
                   for name, *words in (("lock", "/lock", "--", "true"), ("watch", "/")))
    wait_for(lambda: log.read_text().count("no KDC of the realm") >= 2, "the warnings")
    site.kdc.start()
    wait_for(lambda: "initial" in log.read_text() or watch.poll() is not None, "the first state")
    assert (watch.poll(), lock.wait(PATIENCE)) == (None, 0), log.read_text()
    site.kdc.admin("delprinc", "-force", "alice")
    site.paddock("watch", *login, "/", fails=True, says="the KDC refuses")


def test_credentials_come_from_options_or_jvm_flags(site):
    cli = ("cli", "--server", site.server(users("alice")).start().address)
    flags = f"-D{JAAS}={site.jaas(Other=password('alice'))}"
    named = f"{flags} -Dzookeeper.sasl.clientconfig=Other"
    site.paddock(*cli, "whoami", says="sasl: alice", JVMFLAGS=named)
    for without in (flags, f"{flags}-absent", f"{named} -Dzookeeper.sasl.client=false"):
        assert "sasl: " not in site.paddock(*cli, "whoami", JVMFLAGS=without)
    for words, message in [
        (("--sasl-user", "alice"), "needs --sasl-password-file"),
        (("--sasl-user", "bob", "--sasl-password", PASSWORD), "refused the credentials"),
        (("--sasl-jaas", site.jaas(Server=users("a"))), 'no section "Client"'),
    ]:
        site.paddock(*cli, *words, "whoami", fails=True, says=message)
    site.paddock("cli", "--help", says="PADDOCK_SASL_PASSWORD", PADDOCK_SASL_PASSWORD=PASSWORD)


def test_migrate_check_verifies_the_sasl_settings(site):
    members = new_ensemble(site, "PPP", "digest", REQUIRED).start().servers
    check = ("migrate", "check", ",".join(server.address for server in members.values()), "--config", members[1].config_path)
    login = {"PADDOCK_SASL_USER": "alice", "PADDOCK_SASL_PASSWORD": PASSWORD}
    site.paddock(*check, says="Paddock can use the JAAS file", **login)
    site.paddock(*check, says="acl: not checked")
    site.paddock(*check, fails=True, says='no section "QuorumServer"', JVMFLAGS=f"-D{JAAS}={site.file('')}", **login)


@pytest.mark.parametrize("address", commands.HOST_ADDRESSES)
def test_the_commands_of_the_manual_work(site, address):
    """MIT's programs are not installed, so they are told where their database module is."""
    root = debian.unpacked("kerberos", *kdc.PACKAGES)
    variables = debian.environment(root)
    variables["PATH"] += f":{root}/usr/sbin"
    modules = f"[dbmodules]\ndb_module_dir = {next(root.glob('usr/lib/*/krb5/plugins/kdb'))}\n"
    page = (stage.ROOT / "docs/operating/kerberos-setup.md").read_text()
    commands.run_blocks(page.replace("[kdcdefaults]", f"{modules}[kdcdefaults]"), site.folder, variables, address)
