"""A Kubernetes node with its control plane, containerd and kube-proxy, in namespaces of its own.

The host's kernel settings, control groups, mounts and network stay as they are, so pods have no limits. Nothing enforces a NetworkPolicy.
"""
import ctypes
import json
import os
import pathlib
import secrets
import shutil
import subprocess

from testkit import certificates, debian, installs, stage
from testkit.deployment.commands import run, succeeds, wait_for

from . import addons

KUBERNETES = "1.34.3"
CONDA_PACKAGES = (*(f"kubernetes-{part}={KUBERNETES}" for part in ("server", "node", "client")), "etcd=3.4.16")
DEBIAN_PACKAGES = (
    "containerd", "runc", "libseccomp2", "containernetworking-plugins", "dnsmasq-base", "libdbus-1-3", "libnetfilter-conntrack3",
    "libnfnetlink0", "nftables", "libnftables1", "libnftnl11", "libmnl0", "libjansson4", "libxtables12", "libedit2",
)
ADDRESS = "10.244.0.1"
PODS = "10.244.0.0/24"
SERVICES = "10.96.0.0/16"
API_SERVER = f"https://{ADDRESS}:6443"
SANDBOX_IMAGE = "localhost/sandbox:latest"
CLONE_NEWUSER = 0x10000000
# The node's files that must not outlive it; `isolate` mounts a tmpfs there.
STATE = pathlib.Path("/var/lib/node")


def install() -> tuple[pathlib.Path, pathlib.Path]:
    """The folders of Kubernetes' programs and of Debian's packages. These are only unpacked, so that no service starts."""
    def fill(folder: pathlib.Path) -> None:
        stage.need("micromamba")
        installs.install("micromamba", "create", "-y", "-c", "conda-forge", "--no-deps", "-p", folder, *CONDA_PACKAGES)

    return installs.cached(f"kubernetes-node-{KUBERNETES}", fill) / "bin", debian.unpacked("kubernetes-node", *DEBIAN_PACKAGES).resolve()


def enter_user_namespace() -> None:
    """Only a process outside may map more than one user, so a child stays there."""
    entered, announce = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(announce)
        if os.read(entered, 1):
            for kind in ("uid", "gid"):
                pathlib.Path(f"/proc/{os.getppid()}/{kind}_map").write_text("0 0 65536")
        os._exit(0)
    assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWUSER) == 0, os.strerror(ctypes.get_errno())
    os.write(announce, b"!")
    assert os.waitpid(child, 0)[1] == 0, "the users cannot be mapped"


def isolated(command: list[str], environment: dict[str, str]) -> int:
    """Runs a command in new namespaces. All its processes and mounts end with it, or with this process."""
    namespaces = ["--mount", "--net", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc"]
    first = [pathlib.Path(__file__).with_name("isolate"), ADDRESS]
    words = ["setpriv", "--pdeathsig", "KILL", "unshare", *namespaces, *first, *command]
    return subprocess.call(words, env=environment, preexec_fn=enter_user_namespace)


def write_secret(folder: pathlib.Path, names: str) -> certificates.Leaf:
    """Writes tls.crt, tls.key and ca.crt."""
    authority = certificates.Authority(folder / "authority")
    leaf = authority.issue("server", names=names)
    for file, name in ((leaf.certificate, "tls.crt"), (leaf.key, "tls.key"), (authority.pem, "ca.crt")):
        shutil.copyfile(file, folder / name)
    return leaf


class Node:
    """Runs until the namespaces end. Its programs are on the PATH of this process afterwards."""

    def __init__(self, logs: pathlib.Path, images: pathlib.Path) -> None:
        programs, self.packages = install()
        self.logs = logs
        self.token = secrets.token_hex()
        for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith(("HELM_", "KUBE"))]:
            del os.environ[name]
        path = [programs, installs.helm().parent, self.packages / "usr/bin", self.packages / "usr/sbin", os.environ["PATH"]]
        os.environ.update(PATH=":".join(map(str, path)), HOME=str(STATE), KUBECONFIG=str(STATE / "kubeconfig"))
        logs.mkdir(parents=True)
        STATE.mkdir()
        write_secret(STATE, f"IP:{ADDRESS}")
        self.api = addons.Api(API_SERVER, STATE / "ca.crt", self.token)
        self.write_kubeconfig(STATE / "kubeconfig", "default")
        self.start_control_plane()
        self.start_engine(images)
        self.start_kubelet()
        self.start_network()
        wait_for("a node that takes pods", self.is_ready)

    def launch(self, program: str, *arguments: str) -> subprocess.Popen:
        with open(self.logs / f"{program}.log", "wb") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True}
            return subprocess.Popen([program, *arguments], cwd=STATE, env=debian.environment(self.packages), **options)

    def write_kubeconfig(self, file: pathlib.Path, namespace: str) -> None:
        file.touch(0o600)
        file.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": API_SERVER, "certificate-authority": f"{STATE}/ca.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
        }))

    def start_control_plane(self) -> None:
        (STATE / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        self.launch("etcd")
        self.launch("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={ADDRESS}", f"--advertise-address={ADDRESS}",
                    "--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens",
                    "--service-account-issuer=test", "--service-account-key-file=tls.crt", "--service-account-signing-key-file=tls.key",
                    f"--service-cluster-ip-range={SERVICES}", "--kubelet-preferred-address-types=InternalIP")
        wait_for("the API server", self.api.is_ready)
        alone = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        # On a busy machine a late heartbeat must not count as the loss of the node.
        self.launch("kube-controller-manager", *alone, "--root-ca-file=ca.crt", "--node-monitor-grace-period=10m",
                    f"--flex-volume-plugin-dir={STATE}/plugins")
        self.launch("kube-scheduler", *alone)

    def start_engine(self, images: pathlib.Path) -> None:
        (STATE / "cni").mkdir()
        bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True,
                  "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": SERVICES}]}}
        (STATE / "cni/pods.conflist").write_text(json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}))
        (STATE / "containerd.toml").write_text(f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [plugins."io.containerd.grpc.v1.cri"]
            disable_cgroup = true
            disable_apparmor = true
            restrict_oom_score_adj = true
            sandbox_image = "{SANDBOX_IMAGE}"
            containerd.snapshotter = "native"
            cni.bin_dir = "{self.packages}/usr/lib/cni"
            cni.conf_dir = "{STATE}/cni"
        """)
        self.launch("containerd", "--config=containerd.toml")
        wait_for("containerd", lambda: succeeds("ctr", "version"))
        run("ctr", "--namespace=k8s.io", "images", "import", "--snapshotter=native", images)

    def start_kubelet(self) -> None:
        (STATE / "resolv.conf").touch()
        (STATE / "kubelet.json").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock", "volumePluginDir": f"{STATE}/plugins",
            "featureGates": {"KubeletInUserNamespace": True}, "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False,
            "makeIPTablesUtilChains": False, "localStorageCapacityIsolation": False, "evictionHard": {"memory.available": "0%"},
            "podLogsDir": f"{self.logs}/pods", "oomScoreAdj": int(pathlib.Path("/proc/self/oom_score_adj").read_text()),
            "resolvConf": f"{STATE}/resolv.conf", "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local",
            # For `kubectl exec`. Only this network namespace reaches the kubelet.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
        }))
        self.launch("kubelet", "--config=kubelet.json", "--kubeconfig=kubeconfig", f"--node-ip={ADDRESS}")

    def start_network(self) -> None:
        run("ip", "route", "add", SERVICES, "dev", "cni0")
        # Zeros leave the kernel's settings for connection tracking alone.
        self.launch("kube-proxy", "--kubeconfig=kubeconfig", "--proxy-mode=nftables", "--masquerade-all", "--conntrack-max-per-core=0",
                    "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")
        (STATE / "hosts").touch()
        dnsmasq = self.launch("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
                              f"--addn-hosts={STATE}/hosts", f"--listen-address={ADDRESS}", "--bind-interfaces")
        # Until it has read the file once, it has no handler for the signal that tells it to read it again.
        wait_for("dnsmasq", lambda: f"read {STATE}/hosts" in (self.logs / "dnsmasq.log").read_text())
        addons.start(self.api, STATE, self.logs, dnsmasq)

    def is_ready(self) -> bool:
        nodes = self.api.items("api/v1/nodes")
        return bool(nodes) and not nodes[0]["spec"].get("taints")
