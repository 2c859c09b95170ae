"""Generated chains and key stores: each server must judge them as table.py says, and `migrate check` must foresee Paddock's refusals.

One member of an ensemble judges all chains of a table. Each comes as a client to its client port and to its election port, and as the
server of one more server line. Paddock runs in `make gate`; --long holds the same table against ZooKeeper.
"""
import concurrent.futures
import contextlib
import functools
import http.server
import socket
import ssl
import struct
import subprocess
import threading
import time

import pytest
from testkit import certificates, servers, stage, wait_for, zk

from . import table
from .issuing import Issuer, List

PATIENCE = 120
# Longer than a downloaded list counts as fresh.
LIST_SECONDS = 32
# Above the id of each row, since of two members the one with the higher id keeps the link.
OWN_ID = 250
SETTINGS = {
    "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
    "secureClientPortAddress": servers.HOST,
    "sslQuorum": "true",
    "initLimit": "60",
    "syncLimit": "40",
    # Other stages test host names.
    "ssl.quorum.hostnameVerification": "false",
    "sslQuorumReloadCertFiles": "true",
}
# ZooKeeper connects to all members at once, and drops the attempts for which it has no thread.
JAVA_SETTINGS = {"quorum.cnxn.threads.size": "250", "cnxTimeout": "60000"}


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


@contextlib.contextmanager
def issuer_in(folder):
    """An issuer whose revocation lists are served on loopback."""
    stage.need("openssl")
    folder.mkdir()
    with http.server.ThreadingHTTPServer((servers.HOST, 0), functools.partial(QuietFiles, directory=folder), False) as lists:
        lists.request_queue_size = 128
        lists.server_bind()
        lists.server_activate()
        threading.Thread(target=lists.serve_forever, daemon=True).start()
        try:
            yield Issuer(folder, f"http://{servers.HOST}:{lists.server_port}")
        finally:
            lists.shutdown()


def joined(path, parts):
    path.write_text("".join(part.read_text() for part in parts))
    return path


def context_of(key_store, protocol):
    """A side that presents anything and accepts anything."""
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(key_store)
    return context


def answers(port, context, request):
    """Whether the server answers. A timeout is a failure."""
    try:
        with context.wrap_socket(socket.create_connection((servers.HOST, port), timeout=PATIENCE)) as link:
            link.sendall(request)
            return bool(link.recv(100))
    except (ssl.SSLError, ConnectionError):
        return False


def is_greeted(listener, context):
    """Whether the member that connects goes on after the handshake."""
    with listener:
        listener.settimeout(PATIENCE)
        accepted, _ = listener.accept()
    accepted.settimeout(PATIENCE)
    try:
        with context.wrap_socket(accepted, server_side=True) as link:
            return bool(link.recv(100))
    except (ssl.SSLError, ConnectionError):
        return False


def vote_of(server_id):
    """The greeting and the vote of a server that is no member. A member answers with its own vote."""
    return struct.pack(">q", server_id) + zk.buffer(struct.pack(">iqqqqi", 0, server_id, 0, 1, 0, 1))


def stores(prefix, key_store, trust_store):
    keys = {"keyStore.location": key_store, "trustStore.location": trust_store, "trustStore.type": "PEM"}
    if key_store.suffix == ".p12":
        keys["keyStore.password"] = certificates.PASSWORD
    return {prefix + key: value for key, value in keys.items()}


class Member(servers.Server):
    """A member with TLS on all ports, whose peers have these election ports. It never gets a quorum, and needs none."""

    def __init__(self, kind, folder, peers, settings):
        self.secure_port = servers.free_port()
        self.election_port = servers.free_port()
        ports = {**dict(enumerate(peers, 1)), OWN_ID: self.election_port}
        lines = {f"server.{number}": f"{servers.HOST}:{servers.free_port()}:{port}" for number, port in ports.items()}
        own = JAVA_SETTINGS if kind == "java" else {}
        super().__init__(kind, folder, {**SETTINGS, **own, **lines, "secureClientPort": self.secure_port, **settings})
        self.data_dir.mkdir()
        (self.data_dir / "myid").write_text(f"{OWN_ID}\n")

    def presented(self, context):
        """The certificate of the election port."""
        assert self.running(), self.log_tail()
        address = (servers.HOST, self.election_port)
        with contextlib.suppress(OSError), context.wrap_socket(socket.create_connection(address, PATIENCE)) as link:
            return link.getpeercert(binary_form=True)
        return None


def stops(member, settings):
    """The prefixes of the stores for which `migrate check` stops, if the member had these settings."""
    path = member.folder / f"check-{threading.get_ident()}.cfg"
    lines = member.settings | settings
    path.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
    command = [stage.paddock_binary(), "migrate", "check", member.address, "--config", path]
    report = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False).stdout.splitlines()
    found = [line.partition("zoo.cfg: ")[2] for line in report if line.startswith("stop")]
    assert any("zoo.cfg: " in line for line in report), report
    return {"ssl.quorum." if line.startswith("ssl.quorum.") else "ssl." for line in found if line.startswith("ssl.")}


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
@pytest.mark.parametrize(("rows", "settings"), [
    pytest.param(table.CHAINS, {}, id="chains", marks=pytest.mark.slow),
    pytest.param(table.REVOCATIONS, {"ssl.crl": "true", "ssl.quorum.crl": "true"}, id="revocation"),
])
def test_chains_are_accepted_or_refused_as_the_table_says(rows, settings, kind, tmp_path):
    with issuer_in(tmp_path / "issued") as issuer, concurrent.futures.ThreadPoolExecutor(len(rows)) as threads:
        root, own = issuer.chain((table.ROOT, table.LISTED))
        key_stores = {}
        trusted = {}
        for number, (name, row) in enumerate(rows.items()):
            chain = issuer.chain(tuple(row.chain))
            sent = row.sent or range(len(chain) - 1, 0, -1) or (0,)
            key_stores[name] = joined(tmp_path / f"{number}.pem", [chain[-1].key, *(chain[at].certificate for at in sent)])
            trusted[name] = root.certificate if row.trusted is None else chain[row.trusted].certificate
        own_store = joined(tmp_path / "own.pem", [own.key, own.certificate])
        trust_store = joined(tmp_path / "trust.pem", dict.fromkeys(trusted.values()))
        listeners = {name: socket.create_server((servers.HOST, servers.free_port())) for name in rows}
        settings = settings | stores("ssl.", own_store, trust_store) | stores("ssl.quorum.", own_store, trust_store)
        member = Member(kind, tmp_path / "member", [listener.getsockname()[1] for listener in listeners.values()], settings)
        contexts = {name: context_of(key_stores[name], ssl.PROTOCOL_TLS_SERVER) for name in rows}
        greetings = {name: threads.submit(is_greeted, listeners[name], contexts[name]) for name in rows}
        member.launch()
        wait_for(functools.partial(member.presented, context_of(own_store, ssl.PROTOCOL_TLS_CLIENT)), "the election port", PATIENCE)
        is_server = {name: greeting.result() for name, greeting in greetings.items()}
        wrong = []
        for number, (name, row) in enumerate(rows.items()):
            expected = row.zookeeper if kind == "java" and row.zookeeper else row.outcome
            client = context_of(key_stores[name], ssl.PROTOCOL_TLS_CLIENT)
            found = {
                "as a server": (is_server[name], "server" in expected),
                "on the election port": (answers(member.election_port, client, vote_of(1000 + number)), "client" in expected),
                "on the client port": (answers(member.secure_port, client, b"ruok"), "client" in expected),
            }
            client.maximum_version = ssl.TLSVersion.TLSv1_2
            found["with TLS 1.2"] = (answers(member.secure_port, client, b"ruok"), "client" in expected)
            exceptions = ("with TLS 1.2",) if kind == "paddock" and row.needs_tls13 else row.but_not
            found |= {where: (found[where][0], False) for where in exceptions}
            wrong += [f"{name}: {'accepted' if was else 'refused'} {where}" for where, (was, right) in found.items() if was != right]
            if kind == "paddock":
                own_stores = stores("ssl.", key_stores[name], trusted[name]) | stores("ssl.quorum.", key_stores[name], trusted[name])
                wrong += [f"{name}: {text}" for text in misjudged(row, stops(member, own_stores))]
        assert not wrong, "\n".join(wrong)
        print(f"       {len(rows)} chains, of which {sum(row.differs for row in rows.values())} differ between the servers")


def misjudged(row, stopped):
    """`migrate check` stops if a member with this chain could not join, and on the client port if ZooKeeper would accept more."""
    is_fine = row.outcome == table.BOTH and not row.differs
    if ("ssl.quorum." in stopped) == is_fine:
        yield f"migrate check {'stops' if is_fine else 'does not stop'} for a member"
    if row.differs and "ssl." not in stopped:
        yield "migrate check does not stop for the client port"
    if is_fine and "ssl." in stopped:
        yield "migrate check stops for the client port"


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_key_stores_are_served_or_refused_as_the_table_says(kind, tmp_path):
    """ZooKeeper reloads each store. Paddock starts with each, since it would not exchange a valid certificate for an expired one."""
    with issuer_in(tmp_path / "issued") as issuer:
        root, peer = issuer.chain((table.ROOT, table.LISTED))
        peer_store = joined(tmp_path / "peer.pem", [peer.key, peer.certificate])
        client = context_of(peer_store, ssl.PROTOCOL_TLS_CLIENT)
        (tmp_path / "live").mkdir()
        live = tmp_path / "live" / "own.p12"
        settings = stores("ssl.", peer_store, root.certificate) | stores("ssl.quorum.", live, root.certificate)
        with socket.create_server((servers.HOST, servers.free_port())) as silent:
            member = Member(kind, tmp_path / "member", [silent.getsockname()[1]], settings)
            for name, store in table.STORES.items():
                _, own = issuer.chain((table.ROOT, store.own))
                options = ["-in", own.certificate, "-inkey", own.key, "-passout", f"pass:{certificates.PASSWORD}", *store.export.split()]
                certificates.openssl("pkcs12", "-export", *options, "-out", tmp_path / "new.p12")
                if kind == "paddock":
                    member.kill()
                (tmp_path / "new.p12").replace(live)
                if not member.running():
                    member.launch()
                if kind == "paddock" and not store.is_served:
                    assert member.wait_end(PATIENCE) == 2, name
                    assert stops(member, {}) == {"ssl.quorum."}, name
                    continue
                wanted = ssl.PEM_cert_to_DER_cert(own.certificate.read_text())
                wait_for(lambda wanted=wanted: member.presented(client) == wanted, f"the certificate of {name}", PATIENCE)
        print(f"       {len(table.STORES)} stores")


@pytest.mark.long
def test_a_newer_revocation_list_takes_effect_and_is_kept(tmp_path):
    """The first handshake after the pause gets the new list. Neither an older list nor a failing server takes it back."""
    with issuer_in(tmp_path / "issued") as issuer:
        root, kept = issuer.chain((table.ROOT, table.LISTED))
        _, gone = issuer.chain((table.ROOT, table.leaf(subject="/CN=gone", list=List())))
        key_stores = [joined(tmp_path / f"{one.certificate.stem}.pem", [one.key, one.certificate]) for one in (kept, gone)]
        port = servers.free_port()
        secure = {"secureClientPort": port, "secureClientPortAddress": servers.HOST, "ssl.crl": "true"}
        server = servers.Server("paddock", tmp_path / "server", secure | stores("ssl.", key_stores[0], root.certificate)).start()

        def served():
            return [answers(port, context_of(key_store, ssl.PROTOCOL_TLS_CLIENT), b"ruok") for key_store in key_stores]

        assert served() == [True, True]
        path = gone.certificate.with_suffix(".crl")
        first = path.read_bytes()
        issuer.publish(List(revokes=True, issued=0), int(path.stem), root, path, "")
        time.sleep(LIST_SECONDS)
        assert served() == [True, False]
        path.write_bytes(first)
        kept.certificate.with_suffix(".crl").unlink()
        time.sleep(LIST_SECONDS)
        assert served() == [True, False]
        wait_for(lambda: all(cause in server.log_text() for cause in ("is older than", "HTTP status 404")), "both warnings")
