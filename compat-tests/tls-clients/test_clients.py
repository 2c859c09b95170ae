"""Real clients and Paddock's commands over TLS, against ZooKeeper and Paddock with the same stores. --long adds seven server setups."""
import json
import os

import pytest
from testkit import HOST, Server, certificates, free_port, stage, wait_for, zk
from testkit.commands import HOST_ADDRESSES, SECONDS, run, run_blocks

from . import foreign
from .foreign import shell
from .matrix import ACL_IDS, KINDS, LONG_SETUPS, SETUPS, SUBJECTS, Matrix


def paddock(*words, **variables):
    return run(stage.paddock_binary(), *words, env=os.environ | {name: str(value) for name, value in variables.items()})


def expect(done, code, text):
    assert done.returncode == code and text in done.stdout + done.stderr, done


@pytest.fixture(scope="module")
def matrix(pytestconfig, tmp_path_factory):
    stage.need("openssl", "java", "keytool")
    return Matrix(tmp_path_factory.mktemp("matrix"), SETUPS | (LONG_SETUPS if pytestconfig.getoption("long") else {})).start()


@pytest.mark.parametrize("client", [
    foreign.java,
    pytest.param(foreign.java_3_8, marks=pytest.mark.slow),
    foreign.kazoo,
    pytest.param(foreign.c, marks=pytest.mark.slow),
    foreign.openssl,
    foreign.paddock,
])
def test_both_servers_accept_and_refuse_the_same_certificates(matrix, client):
    expected = {
        (name, kind, certificate): outcome
        for name, setup in matrix.setups.items()
        for outcome in ("served", "refused")
        for certificate in getattr(setup, outcome).split()
        for kind in KINDS
        # The C client cannot start without a certificate, and Paddock's refuses to with an expired one.
        if (client, certificate) not in ((foreign.c, "missing"), (foreign.paddock, "expired"))
    }
    if client is foreign.c:
        # It checks no host names.
        expected.update({case: "served" for case in expected if case[0] == "wrong-name server"})
    if client is foreign.java_3_8:
        # Its default is TLS 1.2 alone.
        expected.update({case: "refused" for case in expected if case[0] == "1.3"})
    found = dict(zip(expected, client([matrix.attempt(*case) for case in expected]), strict=True))
    wrong = {case: outcome for case, outcome in found.items() if outcome != expected[case]}
    assert not wrong, wrong
    print(f"       {len(found) // len(KINDS)} outcomes alike")


def test_x509_identities_match_zookeepers(matrix):
    for number, subject in enumerate(SUBJECTS):
        matrix.leaves[subject] = matrix.issue(f"subject-{number}", subject)
        java, ours = (sorted(foreign.shell(matrix.attempt("mutual", kind, subject), "whoami").stdout.splitlines()) for kind in KINDS)
        assert java == ours and any(line.startswith("x509: ") for line in ours), (java, ours)


def test_x509_acl_ids_are_valid_exactly_if_zookeeper_accepts_them(matrix):
    accepted = {kind: set() for kind in KINDS}
    for kind in KINDS:
        with zk.Client(HOST, matrix.servers["mutual", kind].port) as client:
            for number, name in enumerate(ACL_IDS):
                client.submit(zk.CREATE, zk.create_body(f"/id-{number}", acl=[(31, "x509", name)]))
                if client.receive().error == 0:
                    accepted[kind].add(name)
    java, ours = accepted.values()
    assert java == ours and "CN=a" in ours and "alice" not in ours, f"Java alone: {java - ours}, Paddock alone: {ours - java}"


@pytest.mark.parametrize("kind", KINDS)
def test_the_shell_receives_large_values_and_events(matrix, kind):
    value, file = os.urandom(450_000).hex(), matrix.folder / "value"
    file.write_text(value)
    done = shell(matrix.attempt("mutual", kind), text=f"create /big\nget -w /big\nset /big --file '{file}'\nget /big\nword ruok\n")
    assert all(text in done.stdout for text in (value, "NodeDataChanged", "imok")), done.stderr


@pytest.mark.parametrize("kind", KINDS)
def test_bench_and_migrate_check_connect_over_tls(matrix, kind):
    address, ca, _ = matrix.attempt("mutual", kind)
    variables = {"PADDOCK_TLS_CA": ca, "PADDOCK_TLS_CERT": matrix.leaves["right"].pkcs12(), "PADDOCK_TLS_PASSWORD": certificates.PASSWORD}
    done = paddock("bench", "mixed:50", address, "-c2", "-k2", "-s200000", "-n60", "-d2m", "-w0s", "--json", **variables)
    expect(done, 0, "")
    result = json.loads(done.stdout)
    assert result["operations"] >= 60 and result["failures"] == result["reconnects"] == 0, result
    done = paddock("migrate", "check", address, "--config", matrix.servers["mutual", kind].config_path, **variables)
    assert "standalone, " in done.stdout and "can use the stores of ssl.*" in done.stdout, done
    assert certificates.PASSWORD not in done.stdout


def test_the_shell_explains_tls_mistakes(matrix):
    good, leaves = matrix.attempt("mutual", "paddock"), matrix.leaves
    for change, code, text in [
        ({"store": None}, 1, "it needs a client certificate"),
        ({"store": leaves["revoked"].pem}, 1, "our certificate is revoked"),
        ({"store": leaves["expired"].pem}, 2, "expired at 2021-01-01"),
        ({"store": leaves["right"].pkcs12()}, 2, "set --tls-password"),
        ({"store": leaves["right"].certificate}, 2, "name its file in --tls-key"),
        ({"ca": leaves["foreign"].certificate}, 1, "is from an unknown CA"),
        ({"address": matrix.servers["mutual", "paddock"].address}, 1, "check that the port speaks TLS"),
    ]:
        expect(shell(good._replace(**change), "ls", "/"), code, text)
    expect(shell(good, "--tls=false", "ls", "/"), 1, "TLS")
    matrix.ca.revoke(leaves["server"])
    expect(shell(good, "--tls-crl", matrix.ca.crl(), "ls", "/"), 1, "the peer's certificate is revoked")


def test_status_works_with_only_a_secure_port(matrix):
    """The server's certificate is for another host, and may not act as a client's."""
    port, own = free_port(), matrix.ca.issue("server-only", names="DNS:elsewhere.invalid", extensions="extendedKeyUsage=serverAuth\n")
    server = Server("paddock", matrix.folder / "secure", certificates.settings(own, matrix.ca))
    server.settings.update(clientPort=None, clientPortAddress=None, secureClientPort=port, secureClientPortAddress=HOST)
    properties = certificates.settings(matrix.leaves["right"], matrix.ca, "zookeeper.ssl.")
    flags = " ".join(f"'-D{key}={value}'" for key, value in properties.items())
    server.launch()
    with server:
        status = ("status", "--no-version", server.config_path)
        wait_for(lambda: "Client SSL: true.\nMode: standalone" in paddock(*status, CLIENT_JVMFLAGS=flags).stdout, "the status", SECONDS)
        expect(paddock("status", server.config_path), 0, "Mode: standalone")
        expect(paddock("status", server.config_path, "--live"), 0, "Running")
        expect(paddock("status", "--server", f"{HOST}:{port}"), 1, "Its port is open; if it requires TLS")
        attempt = matrix.attempt("mutual", "paddock")._replace(address=f"{HOST}:{port}")
        expect(shell(attempt, "ls", "/"), 1, "is for [elsewhere.invalid], not for 127.0.0.1")
        expect(shell(attempt, "--tls-any-host", "ls", "/"), 0, "zookeeper")
    expect(paddock("status", server.config_path, "--live"), 1, "probably not running")


@pytest.mark.parametrize("address", HOST_ADDRESSES)
def test_the_commands_of_the_manual_work(tmp_path, address):
    stage.need("openssl", "keytool", "curl")
    run_blocks((stage.ROOT / "docs/operating/tls-setup.md").read_text(), tmp_path, os.environ, address)
    # Python's default context applies these checks.
    certificates.openssl("verify", "-x509_strict", "-CAfile", *(next(tmp_path.rglob(name)) for name in ("ca.pem", "zk1.crt")))
