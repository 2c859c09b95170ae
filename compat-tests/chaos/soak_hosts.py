"""The servers of the ensemble soak test. Each has its own cgroup, ext4 file system, host name and certificate."""
import contextlib
import pathlib
import signal
import subprocess

from testkit import Server, certificates, free_port, memory_limit, servers, stage

IDS = (1, 2, 3)
VOLUME_SIZE = "4G"
SETTINGS = {
    "initLimit": "30",
    "syncLimit": "10",
    "sslQuorum": "true",
    "secureClientPortAddress": servers.HOST,
    "admin.enableServer": "true",
    "admin.serverAddress": servers.HOST,
    # Snapshots and purges must happen many times in one run.
    "snapCount": "30000",
    "snapSizeLimitInKb": str(256 << 10),
    "autopurge.purgeInterval": "1m",
    "paddock.historyAge": "0",
    "paddock.storeCache": None,
}


def host_name(sid):
    return f"zk{sid}.soak.test"


class Host(Server):
    """A server that may exit only when the test stops it."""

    def __init__(self, sid, folder, settings):
        super().__init__("paddock", folder / f"zk{sid}", settings | {"secureClientPort": free_port(), "admin.serverPort": free_port()})
        self.sid = sid
        self.name = host_name(sid)
        self.cgroup = None
        self.should_run = False

    def mount_volume(self, in_namespace):
        image = self.folder / "volume"
        self.data_dir.mkdir()
        (self.data_dir / "myid").write_text(f"{self.sid}\n")
        subprocess.run(["mkfs.ext4", "-q", "-j", "-d", self.data_dir, image, VOLUME_SIZE], check=True, stdout=subprocess.DEVNULL)
        if subprocess.run([*in_namespace, "mount", "-o", "loop", image, self.data_dir]).returncode != 0:
            raise stage.Missing("the soak test needs a loop device")

    def launch(self):
        super().launch()
        self.should_run = True

    def send(self, stop_signal):
        self.check_alive()
        self.should_run = False
        self.process.send_signal(stop_signal)

    def oom_kills(self):
        """The kernel's count, under either cgroup version. It is unknown if systemd owns the cgroup."""
        files = [self.cgroup / name for name in ("memory.oom_control", "memory.events")] if self.cgroup else []
        counters = dict(line.split() for file in files if file.exists() for line in file.read_text().splitlines())
        return int(counters.get("oom_kill", 0))

    def check_alive(self):
        status = self.process.poll()
        assert self.oom_kills() == 0, f"the kernel killed {self.name} for exceeding its memory limit"
        expected = (None,) if self.should_run else (None, 0, -signal.SIGKILL)
        assert status in expected, f"{self.name} exited with status {status}"


@contextlib.contextmanager
def mount_namespace(folder):
    """Yields the command prefix for a namespace in which the host names resolve. Its mounts end with its last process."""
    names = folder / "hosts"
    names.write_text("".join(f"{servers.HOST} {host_name(sid)}\n" for sid in IDS) + pathlib.Path("/etc/hosts").read_text())
    command = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && echo && read -r _', names]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as keeper:
        if not keeper.stdout.readline():
            raise stage.Missing("the soak test needs root for a mount namespace")
        yield ["nsenter", f"--target={keeper.pid}", "--mount"]


@contextlib.contextmanager
def running_hosts(folder, in_namespace, authority, store, memory_mib):
    settings = SETTINGS | {"paddock.store": store} | {f"server.{sid}": f"{host_name(sid)}:{free_port()}:{free_port()}" for sid in IDS}
    hosts = []
    with contextlib.ExitStack() as cleanup:
        for sid in IDS:
            in_cgroup = cleanup.enter_context(memory_limit(memory_mib << 20, f"-soak-{sid}"))
            if not in_cgroup:
                raise stage.Missing("the soak test needs permission to create a memory cgroup")
            leaf = authority.issue(host_name(sid), names=f"DNS:{host_name(sid)}")
            tls = certificates.settings(leaf, authority) | certificates.settings(leaf, authority, "ssl.quorum.")
            host = Host(sid, folder, settings | tls)
            cleanup.callback(host.kill)
            host.mount_volume(in_namespace)
            host.prefix = [*in_cgroup, *in_namespace]
            host.program = stage.disk_store_binary() if store == "disk" else stage.paddock_binary()
            if in_cgroup[-1].endswith("cgroup.procs"):
                host.cgroup = pathlib.Path(in_cgroup[-1]).parent
            hosts.append(host)
        for host in hosts:
            host.launch()
        yield hosts
