"""A Curator client and a kazoo client that write during a chore, and must keep their sessions and their acknowledged writes."""
import pathlib
import subprocess
import threading
from typing import Any, Self

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, SessionMovedError
from testkit import certificates, deps, servers, wait_for
from testkit.script_helpers import curator_jars

SESSION_SECONDS = 30
PAUSE_SECONDS = 0.05
SECONDS = 180
SOURCE = pathlib.Path(__file__).with_name("CuratorLoad.java")

type Identity = tuple[certificates.Authority, certificates.Leaf]


class Load:
    """Both clients write from the start of the `with` block to its end, which checks the sessions and the writes."""

    def __init__(self, hosts: str, folder: pathlib.Path, tls: Identity | None = None) -> None:
        folder.mkdir()
        self.curator_log = folder / "curator.log"
        self._curator_paths = folder / "curator.out"
        self._kazoo_paths: list[str] = []
        self._kazoo_states: list[str] = []
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        flags = [f"-Dlogback.configurationFile={deps.HERE / 'logback.xml'}", "-Dcompat.log=OFF"]
        options: dict[str, Any] = {}
        if tls:
            authority, leaf = tls
            properties = {"client.secure": "true", "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty"}
            flags += [f"-Dzookeeper.{key}={value}" for key, value in (properties | certificates.settings(leaf, authority)).items()]
            options = {"use_ssl": True, "ca": str(authority.pem), "certfile": str(leaf.certificate), "keyfile": str(leaf.key)}
        jars = f"{curator_jars()}/*:{deps.java_server()}/*"
        command = ["java", *deps.SMALL_JVM, *flags, "-cp", jars, str(SOURCE), hosts, str(SESSION_SECONDS * 1000)]
        with self._curator_paths.open("wb") as output:
            self._curator = servers.launch(command, folder, self.curator_log, stdin=subprocess.PIPE, stdout=output)
        self._kazoo = KazooClient(hosts, timeout=SESSION_SECONDS, connection_retry={"max_tries": -1, "max_delay": 1}, **options)

    def __enter__(self) -> Self:
        self._kazoo.start(SECONDS)
        self._kazoo.add_listener(self._kazoo_states.append)
        self._ephemeral = self._kazoo.create("/load/kazoo-alive-", ephemeral=True, sequence=True, makepath=True)
        self._thread.start()
        self.wait_for_writes()
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        try:
            if not failure:
                self._verify()
        finally:
            self._stopped.set()
            self._kazoo.stop()
            self._kazoo.close()

    def acknowledged(self) -> list[str]:
        return [*self._curator_acknowledged(), *self._kazoo_paths]

    def wait_for_writes(self) -> None:
        """Waits until each client has completed a write that began after this call."""
        curator_goal = len(self._curator_acknowledged()) + 2
        kazoo_goal = len(self._kazoo_paths) + 2

        def have_written() -> bool:
            assert self._curator.poll() is None, self.curator_log.read_text()
            assert KazooState.LOST not in self._kazoo_states, "kazoo lost its session"
            return len(self._curator_acknowledged()) >= curator_goal and len(self._kazoo_paths) >= kazoo_goal

        wait_for(have_written, "writes of both clients", SECONDS)

    def _curator_acknowledged(self) -> list[str]:
        *complete_lines, _ = self._curator_paths.read_text().split("\n")
        return [line for line in complete_lines if line.startswith("/load/")]

    def _verify(self) -> None:
        self.wait_for_writes()
        self._stopped.set()
        self._thread.join()
        self._curator.communicate(timeout=SECONDS)
        assert self._curator.returncode == 0, self.curator_log.read_text()
        self._kazoo.sync("/load")
        assert self._kazoo.exists(self._ephemeral), "kazoo lost its ephemeral znode"
        paths = self.acknowledged()
        assert len(set(paths)) == len(paths), "a path was created twice, so its first znode was lost"
        assert not set(paths) - {f"/load/{name}" for name in self._kazoo.get_children("/load")}

    def _write(self) -> None:
        while not self._stopped.wait(PAUSE_SECONDS):
            try:
                self._kazoo_paths.append(self._kazoo.create("/load/kazoo-", sequence=True))
            except (ConnectionLoss, SessionMovedError):
                continue
