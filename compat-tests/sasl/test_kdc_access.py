"""How servers and commands find a KDC, what they do when it fails, and the trial by `config` and `migrate check`."""
import contextlib
import json
import socket
import socketserver
import struct
import subprocess
import threading
import time

import pytest
from testkit import debian, kdc, servers, stage
from testkit.secured import PATIENCE

from .logins import JAAS, KERBEROS_MODULE, KRB5, new_ensemble, users

REALM = "EXAMPLE.COM"
MEMBER = f"zk/{servers.HOST}"
# A KRB-ERROR with nothing but the code 29.
NOT_AVAILABLE = bytes.fromhex("7e073005a60302011d")


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_the_kerberos_crate_passes_its_tests():
    """The tests of crates/kerberos that need a KDC. With --workspace, cargo reuses what `make test` has compiled."""
    stage.need("cargo")
    debian.unpacked("kerberos", *kdc.PACKAGES)
    build = ["cargo", "test", "--workspace", "--locked", "--test", "with_kdc", "--no-run", "--quiet", "--message-format=json"]
    messages = subprocess.run(build, cwd=stage.ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    [program] = [message["executable"] for message in map(json.loads, messages) if message.get("executable")]
    done = subprocess.run([program, "--test-threads=4"], capture_output=True, text=True, timeout=600)
    assert done.returncode == 0 and "ok. 0 passed" not in done.stdout, done.stdout + done.stderr


def receive(stream):
    return stream.read(struct.unpack(">i", stream.read(4))[0])


@contextlib.contextmanager
def mock_kdc(answer):
    """Yields the port. `answer` maps a request over TCP to its reply; requests over UDP get none."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError):
                reply = answer(receive(self.rfile))
                self.wfile.write(struct.pack(">i", len(reply)) + reply)

    address = (servers.HOST, servers.free_port())
    with socketserver.ThreadingTCPServer(address, Handler) as server, socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(address)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield address[1]
        finally:
            server.shutdown()


def krb5_conf(site, *ports, defaults="dns_lookup_kdc = false"):
    kdcs = ",".join(f"{servers.HOST}:{port}" for port in ports)
    return site.file(f"[libdefaults]\ndefault_realm = {REALM}\n{defaults}\n[realms]\n{REALM} = {{\n kdc = {kdcs}\n}}\n")


def members_with(site, flags, settings=None):
    """Two members, not started, which must log in to each other before they serve."""
    ensemble = new_ensemble(site, "PP", "kerberos", settings)
    for server in ensemble.servers.values():
        server.prefix = ["env", f"JVMFLAGS={flags}"]
    return ensemble


def test_members_authenticate_despite_failing_and_slow_kdcs(site):
    """The only KDC that works needs longer for an answer than a member waits for the login of another."""
    port = site.kdc.port

    def slow(request):
        time.sleep(3.2)
        with socket.create_connection((servers.HOST, port), PATIENCE) as link, link.makefile("rb") as stream:
            link.sendall(struct.pack(">i", len(request)) + request)
            return receive(stream)

    with mock_kdc(lambda _: NOT_AVAILABLE) as sick, mock_kdc(lambda _: b"not Kerberos") as foreign, mock_kdc(slow) as working:
        members_with(site, f"-D{KRB5}={krb5_conf(site, sick, foreign, working)}", {"syncLimit": "6"}).start()


def test_jvm_flags_can_name_the_realm_and_kdc(site):
    flags = f"-D{KRB5}={site.file('')} -Djava.security.krb5.realm={REALM}"
    both = f"{flags} -Djava.security.krb5.kdc={servers.HOST}:{site.kdc.port}"
    members_with(site, both).start()
    server = site.server(site.keytab("zookeeper/localhost")).start()
    login = ("--sasl-user", "alice", "--sasl-keytab", site.kdc.keytab("alice.keytab", "alice"))
    site.paddock("cli", "--server", server.address, *login, "whoami", says=f"sasl: alice@{REALM}", CLIENT_JVMFLAGS=both)
    site.paddock("config", server.config_path, says="only take effect together", JVMFLAGS=f"-Djava.security.krb5.realm={REALM}")


def test_kdcs_are_found_in_dns(site, name_server):
    flags = f"-D{KRB5}={krb5_conf(site, defaults='')}"
    ensemble = members_with(site, flags)
    config = ("config", site.file(ensemble.servers[1].config_text()))
    site.paddock(*config, fails=True, says=f"names no KDC for the realm {REALM}, and DNS has no SRV record", JVMFLAGS=flags)
    name_server.add_kdc(REALM, 10, "ipa2.example.com", site.kdc.port)
    name_server.add_kdc(REALM, 0, "ipa1.example.com", servers.free_port())
    assert "Kerberos" not in site.paddock(*config, JVMFLAGS=flags)
    for command in ("config", "server"):
        site.paddock(command, config[1], fails=True, says="disables the DNS lookup", JVMFLAGS=f"-D{KRB5}={krb5_conf(site)}")
    ensemble.start()


def test_checks_try_the_login(site):
    """`migrate check` stops at every fault. `config` fails only where the member could log in to no other, however long it waits."""
    members = new_ensemble(site, "PPP", "kerberos").start().servers
    config = members[1].config_path
    check = ("migrate", "check", ",".join(server.address for server in members.values()), "--config", config)
    site.paddock(*check, says="accepts the KDC's tickets")
    assert "Kerberos" not in site.paddock("config", config)

    def expect(says, config_fails=False, **sections):
        jaas = site.jaas(**{"QuorumServer": good, "QuorumLearner": good, "Server": users("alice"), **sections})
        site.paddock("config", config, says=says, fails=config_fails, JVMFLAGS=f"-D{JAAS}={jaas}")
        report = site.paddock(*check, fails=True, JVMFLAGS=f"-D{JAAS}={jaas}")
        assert any(line.startswith("stop") and says in line for line in report.splitlines()), report

    good = site.keytab(MEMBER)
    stale = site.keytab("zookeeper/stale")
    site.kdc.admin("cpw", "-randkey", "zookeeper/stale")
    expect("this member cannot authenticate to the KDC", config_fails=True, QuorumLearner=stale)
    expect("for clients: new tickets will be refused", Server=stale)
    expect("the principal is not that of a member", QuorumLearner=site.keytab("zk/elsewhere"))
    expect(f"has no key for {MEMBER}", QuorumServer=site.keytab("zk/other"))

    shared = f'{KERBEROS_MODULE} useKeyTab=true keyTab="{site.kdc.keytab("shared", "HTTP/a", MEMBER, "zookeeper/a")}" principal="*"'
    jaas = site.jaas(QuorumServer=shared, QuorumLearner=good, Server=shared)
    site.paddock(*check, says=f"tickets for zookeeper/a@{REALM} are accepted", JVMFLAGS=f"-D{JAAS}={jaas}")

    # The KDC encrypts tickets with the first key of their service.
    weak = site.folder / "weak.keytab"
    site.kdc.admin("addprinc", "-randkey", "zookeeper/weak")
    site.kdc.admin("ktadd", "-k", weak, "-e", "rc4-hmac:normal,aes256-cts:normal", "zookeeper/weak")
    weak_module = f'{KERBEROS_MODULE} useKeyTab=true keyTab="{weak}" principal="zookeeper/weak"'
    expect("new tickets will be refused: encryption type 23 (RC4)", Server=weak_module)
    jaas = site.jaas(QuorumServer=good, QuorumLearner=good, Server=f"{weak_module} isInitiator=false")
    site.paddock(*check, says="with the encryption type 23 (RC4), and tickets of such a type are refused", JVMFLAGS=f"-D{JAAS}={jaas}")

    usual = config.read_text()
    config.write_text(usual.replace(f"server.3={servers.HOST}", "server.3=localhost"))
    expect("gets no ticket for localhost")
    config.write_text(usual.replace("zk/_HOST", "typo/_HOST"))
    expect("does not know the service", config_fails=True)
    config.write_text(usual)
    site.kdc.stop()
    expect(f"no KDC of the realm {REALM} answers")


def test_the_shell_continues_without_a_ticket_unless_an_option_requires_it(site):
    cli = ("cli", "--server", site.server(site.keytab("zookeeper/localhost")).start().address)
    valid = site.kdc.ticket_cache("alice")
    expired = site.kdc.ticket_cache("bob", 3)
    time.sleep(4)

    def cache(path, more=""):
        return f'{KERBEROS_MODULE} useTicketCache=true ticketCache="{path}" {more}'

    said = site.paddock(*cli, "whoami", says="sasl: alice", CLIENT_JVMFLAGS=f"-D{JAAS}={site.jaas(Client=cache(valid))}")
    assert "continuing" not in said
    absent = site.folder / "absent"
    stale = site.keytab("carol")
    site.kdc.admin("cpw", "-randkey", "carol")
    for module in (cache(absent), cache(absent, "principal=alice"), cache(expired), stale):
        jaas = site.jaas(Client=module)
        assert "[zookeeper]" in site.paddock(*cli, "ls", "/", says="continuing without Kerberos auth", CLIENT_JVMFLAGS=f"-D{JAAS}={jaas}")
        site.paddock(*cli, "--sasl-jaas", jaas, "ls", "/", fails=True)


def test_commands_keep_their_timeout(site):
    """A silent KDC would be waited for longer than this test waits for the command."""
    address = site.server(users("alice")).start().address
    login = ("--sasl-user", "alice", "--sasl-keytab", site.kdc.keytab("alice.keytab", "alice"))
    with mock_kdc(lambda _: time.sleep(3600)) as silent:
        conf = krb5_conf(site, silent, defaults="kdc_timeout = 3600s")
        site.paddock("cli", "--server", address, "--timeout", "2000", *login, "ls", "/", fails=True, says="in time", KRB5_CONFIG=str(conf))
