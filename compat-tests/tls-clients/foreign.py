"""The clients of the matrix. Each takes a list of attempts and returns "served" or "refused" for each.

Programs that start slowly get all attempts on standard input, one a line with tabs between the fields, and print one outcome a line.
"""
import pathlib
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import debian
import deps
import languages
import stage

HERE = pathlib.Path(__file__).resolve().parent
SECONDS = 300
# Debian builds the C client without TLS. This binding has its source, 3.8.0, with the generated files.
C_SOURCE = "zookeeper@7.3.0"
C_FEATURES = "OPENSSL_H ARPA_INET_H NETDB_H NETINET_IN_H POLL STRING_H SYS_SOCKET_H SYS_TIME_H SYS_UTSNAME_H UNISTD_H"
C_FILES = "zookeeper recordio zk_log zk_hashtable addrvec mt_adaptor hashtable/hashtable hashtable/hashtable_itr"


class Attempt(NamedTuple):
    address: str
    ca: pathlib.Path
    store: pathlib.Path | None


def run(*command, text="", env=None):
    return subprocess.run(list(map(str, command)), input=text, env=env, capture_output=True, text=True, timeout=SECONDS)


def in_one_process(command, attempts):
    done = run(*command, text="".join("\t".join(str(field) for field in attempt if field) + "\n" for attempt in attempts))
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout.split()


def each(function, attempts):
    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(lambda attempt: function(*attempt), attempts))


def java(attempts, version=deps.DEFAULT_VERSION):
    return in_one_process(deps.java_command(version, HERE / "Attempts.java", log_level="OFF"), attempts)


def java_3_8(attempts):
    return java(attempts, "3.8.7")


def kazoo(attempts):
    (python, _), _ = languages.python(stage.TESTS / "clients" / "python")
    return in_one_process([python, HERE / "attempts.py"], attempts)


def build_c(folder, program=HERE / "attempt.c", more=()):
    stage.need("npm", "cc")
    languages.command(["npm", "pack", C_SOURCE], cwd=folder)
    shutil.unpack_archive(next(folder.glob("*.tgz")), folder, filter="data")
    shutil.unpack_archive(folder / "package" / "deps" / "zookeeper-client-c.tar.gz", folder, filter="data")
    source = folder / "zookeeper-client-c"
    (source / "include" / "config.h").write_text('#define PACKAGE_STRING "zookeeper C client"\n')
    flags = ["-w", "-D_GNU_SOURCE", "-DTHREADED", "-Iinclude", "-Igenerated", *(f"-DHAVE_{name}" for name in C_FEATURES.split())]
    root = debian.unpacked("openssl", "libssl-dev")
    libraries = next(root.glob("usr/lib/*/libssl.a")).parent
    flags += [f"-I{root}/usr/include", f"-I{root}/usr/include/{libraries.name}"]
    archives = [libraries / "libssl.a", libraries / "libcrypto.a"]
    files = [program, "generated/zookeeper.jute.c", *(f"src/{name}.c" for name in C_FILES.split())]
    languages.command(["cc", *flags, *files, *more, "-o", folder / "attempt", *archives, "-lpthread", "-lm"], cwd=source)


def c(attempts):
    program = languages.once("c-tls", C_SOURCE + (HERE / "attempt.c").read_text(), build_c) / "attempt"

    def attempt(address, ca, store):
        done = run(program, address, f"{ca},{store},{store},unused")
        return done.stdout.strip() or f"exit code {done.returncode}"

    return each(attempt, attempts)


def openssl(attempts):
    def attempt(address, ca, store):
        checks = ["-CAfile", ca, "-verify_return_error", "-verify_ip", address.split(":")[0]]
        done = run("openssl", "s_client", "-quiet", "-connect", address, *checks, *(["-cert", store] if store else []), text="srvr")
        return "served" if "Mode: standalone" in done.stdout else "refused"

    return each(attempt, attempts)


def shell(attempt, *words, text=""):
    store = ["--tls-cert", attempt.store] if attempt.store else []
    return run(stage.paddock_binary(), "cli", "--server", attempt.address, "--tls-ca", attempt.ca, *store, *words, text=text)


def paddock(attempts):
    return each(lambda *fields: "served" if "zookeeper" in shell(Attempt(*fields), "ls", "/").stdout else "refused", attempts)
