"""The image at work: the commands of docs/operating/containers.md, and the ways in which the official image is used."""
import json
import os
import threading
import urllib.request

from testkit import servers
from testkit.deployment.commands import manual, run, succeeds, wait_for

PORTS = (2181, 2182, 2183)
IMAGE_BYTES_MAX = 52_000_000
ROCKSDB_BYTES_MAX = 18_000_000


def size():
    total = int(run("podman", "image", "inspect", "--format", "{{.Size}}", "paddock"))
    print(f"       the image has {total / 1e6:.1f} MB")
    sizes = run("podman", "run", "--rm", "paddock", "stat", "-c", "%s", "/usr/lib/librocksdb.so", "/usr/lib/libstdc++.so.6")
    rocksdb = sum(map(int, sizes.split()[-2:]))
    assert total - rocksdb < IMAGE_BYTES_MAX and rocksdb < ROCKSDB_BYTES_MAX


def start(*options):
    run("podman", "run", "-d", "--replace", "--name", "one", *options, "paddock")
    wait_for("the server", lambda: succeeds("podman", "exec", "one", "zkServer.sh", "status"))


def inside(command, code=0):
    return run("podman", "exec", "one", "sh", "-c", command, code=code)


def disk_store():
    start("-e", "ZOO_CFG_EXTRA=paddock.store=disk")
    run("podman", "exec", "one", "zkCli.sh", "create", "/kept", "on disk")
    run("podman", "restart", "one")
    wait_for("the znode", lambda: succeeds("podman", "exec", "one", "zkCli.sh", "get", "/kept"))
    assert ".sst" in run("podman", "exec", "one", "find", "/data/paddock-store")


def one_server(clone):
    assert "Mode: standalone" in run(*manual("containers", "One server"), cwd=clone)
    assert "[zookeeper]" in run(*manual("containers", "One server", 1), cwd=clone)
    start("-v", "zoo-data:/data", "-v", "zoo-datalog:/datalog")
    assert "world" in inside("bin/zkCli.sh get /hello")


def habits_of_the_official_image(folder):
    folder.mkdir(mode=0o700)
    start("-v", f"{folder}:/data", "-e", "ZOO_4LW_COMMANDS_WHITELIST=*")
    status = inside("cat /proc/1/status")
    assert all(line in status for line in ("Name:\tpaddock", "Uid:\t1000\t1000", "Gid:\t1000", "CapEff:\t0000000000000000")), status
    assert folder.stat().st_uid == 1000
    assert inside("echo ruok | nc -w 20 localhost 2181") == "imok"
    inside("nc -z localhost 2181 && bash -c ': </dev/tcp/localhost/2181'")
    assert json.loads(inside("wget -q -O - http://$(hostname):8080/commands/ruok"))["error"] is None
    assert "[zookeeper]" in run("podman", "run", "--rm", "--network", "container:one", "paddock", "zkCli.sh", "ls", "/")
    run("podman", "healthcheck", "run", "one")
    run("podman", "stop", "one")
    assert run("podman", "wait", "one").strip() == "0"
    assert "cannot write to /data" in run("podman", "run", "--rm", "--user", "4711", "-v", f"{folder}:/data", "paddock", code=3)
    run("podman", "run", "--rm", "paddock", "/docker-healthcheck.sh", code=1)


def first_attempts():
    once = ["podman", "run", "--rm"]
    assert "Usage: paddock" in run(*once, "paddock", "--help")
    assert "Usage: paddock cli" in run(*once, "paddock", "cli", "--help")
    assert "STARTED" in run(*once, "paddock", "zkServer.sh", "start")
    assert "--user 1000" in run(*once, "--cap-drop=all", "paddock", code=1)
    said = run(*once, "-e", "ZOO_SERVER_ID=2", "-e", "ZOO_SERVERS=a:2888:3888,b:2888:3888", "paddock", "config")
    assert "Bitnami's image" in said and "server.2=b:2888:3888;2181" in said


def any_user_and_read_only():
    start("--user", "4711:4712")
    options = ["--user", "4711:4712", "--read-only", "--read-only-tmpfs=false", "--cap-drop=all", "-v", "a:/data", "-v", "b:/datalog"]
    start(*options)
    inside("zkCli.sh create /kept yes && echo snapCount=77 >>/data/conf/zoo.cfg")
    start(*options)
    inside("grep snapCount=77 /data/conf/zoo.cfg")
    start(*options, "-e", "ZOO_SERVERS=server.1=localhost:2888:3888;2199")
    assert "yes" in inside("zkCli.sh -server localhost:2199 get /kept")
    run("podman", "healthcheck", "run", "one")


def connect(*ports):
    from kazoo.client import KazooClient

    hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
    retry = {"max_tries": -1, "max_delay": 0.5}
    client = KazooClient(hosts, timeout=30, connection_retry=retry, command_retry={**retry, "deadline": 120})
    client.start(120)
    return client


def write_during(client, action):
    """The names of the znodes whose creation was acknowledged."""
    written, is_over = [], threading.Event()

    def write():
        while not is_over.wait(0.02):
            written.append(client.retry(client.create, "/journey/n", b"value", sequence=True, makepath=True).rsplit("/", 1)[1])

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        action()
        count = len(written)
        wait_for("a write after the restarts", lambda: len(written) > count)
    finally:
        is_over.set()
    writer.join()
    return written


def scrape(prometheus, folder, znodes):
    job = {"job_name": "paddock", "scrape_interval": "2s", "static_configs": [{"targets": [f"127.0.0.1:808{n}" for n in (1, 2, 3)]}]}
    (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:9090"]
    process = servers.launch([prometheus, *options], folder, folder / "prometheus.log")

    def members():
        with urllib.request.urlopen(f"http://127.0.0.1:9090/api/v1/query?query=znode_count%3E{znodes}", timeout=30) as reply:
            return len(json.load(reply)["data"]["result"])

    try:
        wait_for("the znodes of three members in Prometheus", lambda: members() == 3)
    finally:
        process.kill()


def journey(clone, prometheus):
    from kazoo.security import make_digest_acl

    def step(heading):
        run(*manual("containers", heading), cwd=clone, env={**os.environ, "COMPOSE_FILE": "docker/compose-ensemble.yaml"})
        return set(run("podman", "ps", "--quiet").split())

    first = step("Three servers")
    client, states = connect(*PORTS), []
    try:
        client.add_listener(states.append)
        session = client.client_id[0]
        client.create("/owner", ephemeral=True)
        written = write_during(client, lambda: step("Restart or upgrade"))
        assert "SUSPENDED" in states and "LOST" not in states, states
        assert client.exists("/owner").ephemeralOwner == client.client_id[0] == session
        scrape(prometheus, clone, len(written))
        client.create("/protected", acl=[make_digest_acl("app", "word", all=True)])
        second = step("Back up")
        client.create("/after-the-backup")
    finally:
        client.stop()
    assert len(first | second | step("Restore")) == 9, "each container is replaced twice"
    for port in PORTS:
        client = connect(port)
        try:
            assert set(written) <= set(client.get_children("/journey"))
            assert client.get(f"/journey/{written[-1]}")[0] == b"value" and not client.exists("/after-the-backup")
            assert "protected" in client.get_children("/")
            client.create(f"/restored-{port}")
        finally:
            client.stop()
    print(f"       one session, {len(written)} writes during the restarts, all of them on each restored member")
