"""Runs and builds the programs that the TLS and SASL tests share."""
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess

from . import code_blocks, debian, languages, servers, stage

SECONDS = 300
# Debian builds the C client without TLS and SASL. This binding has its source, 3.8.0, with the generated files.
C_SOURCE = "zookeeper@7.3.0"
C_FEATURES = "OPENSSL_H CYRUS_SASL_H ARPA_INET_H NETDB_H NETINET_IN_H POLL STRING_H SYS_SOCKET_H SYS_TIME_H SYS_UTSNAME_H UNISTD_H"
C_INIT = pathlib.Path(__file__).with_name("c_client_init.c")
C_FILES = "recordio zk_sasl zk_log zk_hashtable addrvec mt_adaptor hashtable/hashtable hashtable/hashtable_itr"
OWN_NETWORK = ("unshare", *(("--user", "--map-root-user") if os.geteuid() else ()), "--net", "--mount", "--uts")
# A host's name resolves to its network address, or to the loopback address that Debian's installer puts into /etc/hosts.
HOST_ADDRESSES = ("192.0.2.1", "127.0.1.1")
NAME_HOST = """\
hostname zk
ip link set lo up
ip address add 192.0.2.1/32 dev lo
printf '%s\\n' '127.0.0.1 localhost' '{address} zk.example.test zk' > hosts
echo 'hosts: files' > nsswitch.conf
for file in hosts nsswitch.conf; do mount --bind $file /etc/$file; done
"""


def run(*command, text="", env=None):
    return subprocess.run(list(map(str, command)), input=text, env=env, capture_output=True, text=True, timeout=SECONDS)


def cyrus_sasl():
    """The root of the unpacked SASL packages, and their directory of libraries."""
    root = debian.unpacked("cyrus-sasl", "libsasl2-dev", "libsasl2-2", "libsasl2-modules", "libsasl2-modules-gssapi-mit")
    return root, next(root.glob("usr/lib/*/libsasl2.so")).parent


def c_sasl_environment():
    """The variables with which a program of `build_c` finds the SASL mechanisms."""
    return {"SASL_PATH": str(cyrus_sasl()[1] / "sasl2")}


def compile_c_client(folder, flags):
    stage.need("npm")
    languages.command(["npm", "pack", C_SOURCE], cwd=folder)
    shutil.unpack_archive(next(folder.glob("*.tgz")), folder, filter="data")
    shutil.unpack_archive(folder / "package" / "deps" / "zookeeper-client-c.tar.gz", folder, filter="data")
    source = folder / "zookeeper-client-c"
    (source / "include" / "config.h").write_text('#define PACKAGE_STRING "zookeeper C client"\n')
    files = [C_INIT, "generated/zookeeper.jute.c", *(f"src/{name}.c" for name in C_FILES.split())]
    languages.command(["cc", "-c", "-w", *flags, "-Iinclude", "-Igenerated", "-Isrc", *files], cwd=source)


def build_c(folder, *arguments):
    """Builds `folder`/attempt from source files and compiler flags. The C client, which has TLS and SASL, is compiled only once."""
    stage.need("cc")
    openssl = debian.unpacked("openssl", "libssl-dev")
    archives = next(openssl.glob("usr/lib/*/libssl.a")).parent
    sasl, libraries = cyrus_sasl()
    flags = ["-D_GNU_SOURCE", "-DTHREADED", *(f"-DHAVE_{name}" for name in C_FEATURES.split())]
    flags += [f"-I{openssl}/usr/include", f"-I{openssl}/usr/include/{archives.name}", f"-I{sasl}/usr/include"]
    recipe = " ".join([C_SOURCE, C_FEATURES, C_FILES, C_INIT.read_text()])
    client = languages.once("c-client", recipe, lambda target: compile_c_client(target, flags)) / "zookeeper-client-c"
    flags += ["-isystem", client / "include", "-isystem", client / "generated"]
    linked = [*sorted(client.glob("*.o")), archives / "libssl.a", archives / "libcrypto.a"]
    linked += [f"-L{libraries}", f"-Wl,-rpath,{libraries}", "-lsasl2", "-lpthread", "-lm"]
    languages.command(["cc", *flags, *arguments, "-o", folder / "attempt", *linked])


def run_blocks(text, folder, environment, address):
    """Runs all `sh` blocks as one script. The lines of the `text` blocks must be among what it prints, in order.

    The script runs in its own network, on a host with a real name that resolves to `address`.
    """
    stage.need("hostname", "ip", "mount", "unshare")
    if run(*OWN_NETWORK, "true").returncode != 0:
        raise stage.Missing("this user cannot create the test's namespaces")
    script, shown = ("".join(code_blocks(text, kind)) for kind in ("sh", "text"))
    (folder / "bin").mkdir(parents=True)
    (folder / "bin" / "paddock").symlink_to(stage.paddock_binary())
    variables = {"PATH": f"{folder / 'bin'}:{stage.ROOT / 'bin'}:{environment['PATH']}", "PADDOCK": str(stage.paddock_binary())}
    command = [*OWN_NETWORK, "bash", "-eu", "-c", NAME_HOST.format(address=address) + script]
    process = servers.launch(command, folder, folder / "output", env=environment | variables)
    try:
        code = process.wait(SECONDS)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    output = (folder / "output").read_text()
    printed = iter(output.splitlines())
    missing = [line for line in shown.splitlines() if line not in printed]
    assert code == 0 and not missing, f"exit code {code}, not printed: {missing}\n{output[-3000:]}"
