"""Members with the change feed, an archiver, a client whose writes can be counted, and the judge of a restore."""
import base64
import datetime
import hashlib
import json
import os
import random
import shutil
import subprocess
import time

from testkit import Ensemble, Server, Writer, fetch, monitoring, servers, stage, sync, wait_for, zk

SECONDS = 120
QUICKLY = ("--interval", "200ms")
PASSWORD = "a-password-for-the-archiver"
DIGEST = base64.b64encode(hashlib.sha1(f"archiver:{PASSWORD}".encode()).digest()).decode()
SETTINGS = {
    "paddock.archive.address": servers.HOST,
    "paddock.archive.readerDigest": f"archiver:{DIGEST}",
    "preAllocSize": "1024",
}


def standalone(folder, **settings):
    return Server("paddock", folder, {**SETTINGS, "paddock.archive.port": servers.free_port(), **settings}).start()


def ensemble(folder):
    members = Ensemble("paddock", folder, settings=SETTINGS)
    for server in members.servers.values():
        server.settings["paddock.archive.port"] = servers.free_port()
    return members.start()


def moment(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S") + f".{ms % 1000:03}Z"


def milliseconds(text):
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)


def now_ms():
    return int(time.time() * 1000)


def get(port: int | str, path: str, login: str | None = None, method: str = "GET") -> tuple[int, bytes]:
    return fetch(port, path, login, method)


class Archiver:
    """`paddock archive`, and the other commands with its variables."""

    def __init__(self, folder, members, target, *options, variables=None):
        folder.mkdir(exist_ok=True)
        self.folder, self.target, self.port = folder, target, servers.free_port()
        self.members = list(members)
        # No credentials and no endpoint of this machine's user.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "AZURE_", "GOOGLE_", "GCE_"))}
        inherited |= {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        self.variables = {**inherited, "PADDOCK_ADMIN_AUTHORIZATION": f"digest archiver:{PASSWORD}", **(variables or {})}
        addresses = ",".join(f"{member.host}:{member.settings['paddock.archive.port']}" for member in self.members)
        self.arguments = ["archive", "--admin-server", addresses, "--metrics", f"{servers.HOST}:{self.port}", *options, str(target)]
        self.prefix = []
        self.process = None

    def start(self):
        command = [*self.prefix, stage.paddock_binary(), *self.arguments]
        self.process = servers.launch(command, self.folder, self.folder / "archiver.log", env=self.variables)
        return self

    def kill(self):
        assert self.process.poll() is None, self.log()
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(SECONDS) == 0, self.log()

    def log(self):
        return (self.folder / "archiver.log").read_text()

    def metric(self, name):
        assert self.process.poll() is None, self.log()
        try:
            lines = monitoring.page(self.port).splitlines()
        except OSError:
            return None
        return next(float(line.split()[1]) for line in lines if line.startswith(f"paddock_archive_{name} "))

    def wait_for_log(self, text, count=1):
        wait_for(lambda: self.log().count(text) >= count or self.process.poll() is not None, f"{text!r} in {self.folder}", SECONDS)
        assert self.process.poll() is None, self.log()

    def wait_restorable(self, ms):
        """Waits until the whole second of this time can be restored."""
        self.wait_for_log("stored a base")

        def reaches():
            asked_ms, lag = now_ms(), self.metric("lag_seconds")
            return lag is not None and asked_ms - 1000 * lag > ms + 1000

        wait_for(reaches, f"the archive of {self.folder} to reach {moment(ms)}", SECONDS)
        wait_for(lambda: milliseconds(self.lines()[-1]["to"] or moment(0)) >= ms - 999, "the list to show it", SECONDS)

    def run(self, *arguments, code=0, **variables):
        """The standard output of a command, or its standard error if it must fail."""
        command = [stage.paddock_binary(), *map(str, arguments)]
        done = subprocess.run(command, env=self.variables | variables, capture_output=True, text=True, timeout=10 * SECONDS)
        assert done.returncode == code, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stderr if code else done.stdout

    def lines(self):
        return json.loads(self.run("archive", "list", "--json", self.target))["lines"]

    def restore(self, *limit, kind="paddock"):
        """The znodes below /w of a server that starts on a restore."""
        server = Server(kind, self.folder / "restored", {"preAllocSize": "64"})
        self.run("restore", self.target, "--data-dir", server.data_dir, *limit)
        with server, zk.Client(server.host, server.port) as client:
            tree = zk.dump(client, "/w")
            client.create("/it-goes-on")
        shutil.rmtree(server.folder)
        return tree

    def refusal(self, *limit):
        data = self.folder / "refused"
        said = self.run("restore", self.target, "--data-dir", data, *limit, code=1)
        assert not data.exists(), "a refused restore writes nothing"
        return said


class Writes(Writer):
    """Each write creates a znode in /w and sets /w, in one multi. So the znodes of the live tree tell when each write was made."""

    def __init__(self, members, pause=0.02):
        self.members = list(members)
        super().__init__(self.members, self.write, pause=pause, seconds=SECONDS)
        with zk.Client(self.members[0].host, self.members[0].port) as client:
            if "w" not in client.children("/"):
                client.create("/w")
        self.__enter__()

    def write(self, client):
        create = zk.create_body("/w/n", random.randbytes(40), flags=zk.SEQUENTIAL)
        assert not client.multi([(zk.CREATE, create), (zk.SET_DATA, zk.set_data_body("/w", b"x"))])

    def finish(self):
        """The live tree."""
        self.stop()
        with zk.Client(self.members[0].host, self.members[0].port) as client:
            sync(client)
            return zk.dump(client, "/w")


def assert_exact(restored, live, ms):
    """The restored tree has the writes up to a time, and no other."""
    expected = {path: entry for path, entry in live.items() if path != "/w" and entry.stat.ctime <= ms}
    differences = zk.differences({path: entry for path, entry in restored.items() if path != "/w"}, expected)
    assert not differences, f"restored to {moment(ms)}:\n" + "\n".join(differences)
    assert restored["/w"].stat.version == len(expected), "a multi is restored as a whole"
