"""A host of its own: namespaces in which root may install and run anything, while the files of this machine stay as they are."""
import os
import shlex
import subprocess

from testkit import servers, stage, wait_for

SECONDS = 600
WAIT_SECONDS = 120
# After the last mount nothing but the overlays and the memory file systems can be written. The shell stays, to reap orphans.
INIT = """set -e
for name in etc opt usr var; do
  mkdir -p "upper/$name" "work/$name"
  mount -t overlay overlay -o "lowerdir=/$name,upperdir=upper/$name,workdir=work/$name" "/$name"
done
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/checkout /run/deps /run/lock
touch /run/paddock
mount --bind -o ro "$1" /run/checkout
mount --bind -o ro "$2" /run/deps
mount --bind -o ro "$3" /run/paddock
mount -t tmpfs tmpfs /tmp
mount -o remount,bind,ro /
hostname "$4"
echo "127.0.0.1 localhost" >/etc/hosts
ip link set lo up
echo ready
sleep infinity &
while wait; do :; done
"""
SUBNET = "192.0.2"
BRIDGE = "cluster"


def inside(path):
    """Where a host sees a file of the download cache."""
    return f"/run/deps/{path.relative_to(stage.DEPS)}"


class Host:
    """It has the checkout in /run/checkout and the program in /run/paddock, and ends with the case."""

    def __init__(self, folder, name="localhost"):
        if os.geteuid():
            raise stage.Missing("only root can make the namespaces of a host")
        stage.need("unshare", "nsenter", "ip")
        folder.mkdir(parents=True, exist_ok=True)
        self.name = name
        self.variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
        unshare = ["unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = [*unshare, "bash", "-c", INIT, "init", stage.ROOT, stage.DEPS, stage.plain_binary(), name]
        self.process = servers.launch(command, folder, folder / "host.log", stdout=subprocess.PIPE)
        assert self.process.stdout.readline() == b"ready\n", (folder / "host.log").read_text()

    def attempt(self, script, text=""):
        """Exit code and output of a script for bash, with `text` as its input."""
        own = f"/proc/{self.process.pid}/ns"
        enter = ["nsenter", f"--mount={own}/mnt", f"--net={own}/net", f"--uts={own}/uts", f"--pid={own}/pid_for_children"]
        done = subprocess.run([*enter, "bash", "-euo", "pipefail", "-c", f"cd /tmp; umask 022; {script}"], env=self.variables, input=text,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS, check=False)
        return done.returncode, done.stdout

    def run(self, script, text=""):
        code, output = self.attempt(script, text)
        assert code == 0, f"on {self.name}, exit code {code} of:\n{script}\n{output}"
        return output

    def refuses(self, script, reason):
        code, output = self.attempt(script)
        assert code == 1 and reason in output, f"exit code {code} of {script}:\n{output}"

    def write(self, path, text, mode=644):
        self.run(f"install -D -m {mode} /dev/stdin {shlex.quote(path)}", text)

    def wait_for(self, script):
        wait_for(lambda: self.attempt(script)[0] == 0, f"the success of `{script}` on {self.name}", WAIT_SECONDS, pause=0.3)

    def files(self, *paths):
        """Kind, mode, owner, time and content of all files below these paths."""
        find = f"find {' '.join(paths)}"
        return self.run(f"{find} -type d -print -o -printf '%p %y %m %u %g %T@ %l\\n' | sort; {find} -type f -exec sha256sum {{}} + | sort")

    def server(self):
        """The name of the one program that has ZooKeeper's main class as an argument; empty without one."""
        pids = self.attempt("pgrep -f '[ ]org.apache.zookeeper.server.quorum.QuorumPeerMain( |$)'")[1].split()
        assert len(pids) < 2, self.run("ps ax")
        return self.run(f"cat /proc/{pids[0]}/comm").strip() if pids else ""


def cluster(folder):
    """The hosts zk1 to zk3 on a bridge. This process must be in a network namespace of its own."""
    def ip(line):
        subprocess.run(["ip", *line.split()], check=True)

    subprocess.run(["ip", "link", "delete", BRIDGE], stderr=subprocess.DEVNULL, check=False)
    ip(f"link add {BRIDGE} up type bridge")
    ip(f"address add {SUBNET}.254/24 dev {BRIDGE}")
    hosts = {number: Host(folder / f"zk{number}", f"zk{number}") for number in (1, 2, 3)}
    for number, host in hosts.items():
        host.address = f"{SUBNET}.{number}"
        ip(f"link add to{host.process.pid} up master {BRIDGE} type veth peer name eth0 netns {host.process.pid}")
        host.run(f"ip address add {host.address}/24 dev eth0; ip link set eth0 up")
        host.run("cat >>/etc/hosts", "".join(f"{SUBNET}.{other} zk{other}\n" for other in hosts))
        host.variables["ENSEMBLE"] = "zk1:2181,zk2:2181,zk3:2181"
    return hosts
