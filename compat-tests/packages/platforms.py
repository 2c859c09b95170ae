"""The packages of `make packages` with the glibc of RHEL 7, and those for arm64 under qemu, on an x86-64 machine."""
import os
import pathlib
import platform
import re
import runpy
import shlex
import shutil

import members
from testkit import debian, installs, servers, stage, zk
from testkit.deployment.commands import WAIT_SECONDS, run, wait_for

KAZOO = stage.TESTS / "kazoo-suite/run"
KAZOO_SECONDS = 900
ELF_ARM64 = 183
STORES = ("memory", "disk")
PROGRAMS = {"memory": "bin/paddock", "disk": "lib/paddock/paddock"}


def script(path: pathlib.Path, *command: object) -> pathlib.Path:
    path.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    path.chmod(0o755)
    return path


def keeps_a_write(server: servers.Server, path: str) -> None:
    with server, zk.Client(server.host, server.port) as client:
        client.create(path, b"kept")
    with server, zk.Client(server.host, server.port) as client:
        assert client.get_data(path)[0] == b"kept"
        assert server.store_dir.exists() == (server.settings.get("paddock.store") == "disk")


class Platforms:
    """The unpacked tarballs, and the libraries and the emulator that run them."""

    def __init__(self, work: pathlib.Path, packages: pathlib.Path):
        """Needs the network."""
        if platform.machine() != "x86_64":
            raise stage.Missing("the platforms are tested on x86-64")
        self.work, self.packages = work, packages
        self.old_glibc = installs.conda("sysroot_linux-64=2.17") / "x86_64-conda-linux-gnu/sysroot"
        self.new_libstdcxx = installs.conda("libstdcxx=15.2.0", "libgcc=15.2.0") / "lib"
        self.qemu = debian.unpacked("qemu", "qemu-user-static") / "usr/bin/qemu-aarch64-static"
        debian_arm64 = debian.unpacked("arm64", "libc6-arm64-cross", "libstdc++6-arm64-cross", "libgcc-s1-arm64-cross")
        # The C++ library that can be had for arm64 needs Debian's glibc.
        self.arm64_libraries = {"memory": installs.conda("sysroot_linux-aarch64=2.17") / "aarch64-conda-linux-gnu/sysroot",
                                "disk": debian_arm64 / "usr/aarch64-linux-gnu"}
        runpy.run_path(str(KAZOO))["install"]()
        for arch, folder in (("x86_64", packages), ("aarch64", packages / "aarch64")):
            (work / arch).mkdir(parents=True)
            run("sha256sum", "-c", "SHA256SUMS", cwd=folder)
            run("tar", "-xzf", next(folder.glob(f"paddock-*-linux-{arch}.tar.gz")), "--strip-components=1", "-C", work / arch)

    def arm64(self, store: str) -> pathlib.Path:
        """The emulator does not follow a program into another one, so this is the program to which the first would hand over."""
        return script(self.work / f"arm64-{store}", self.qemu, "-L", self.arm64_libraries[store], self.work / "aarch64" / PROGRAMS[store])

    def symbols(self) -> None:
        for arch in ("x86_64", "aarch64"):
            for file in (*PROGRAMS.values(), "lib/paddock/librocksdb.so"):
                headers = run("objdump", "-p", self.work / arch / file)
                assert max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers))) <= 17, (arch, file)
                assert not re.search(r"NEEDED +/", headers), (arch, file)
                # RHEL's kernels for arm64 have pages of 64 KiB.
                assert arch == "x86_64" or set(re.findall(r"LOAD .* align (\S+)", headers)) == {"2**16"}, (arch, file)
            exported = run("nm", "-D", "--defined-only", self.work / arch / PROGRAMS["disk"])
            assert all(f" {name}\n" in exported for name in ("malloc", "free", "realloc", "posix_memalign")), exported
            assert not re.search("_Unwind_|__cxa_|__gxx_", exported), exported

    def under_old_glibc(self) -> None:
        """In a root that has only that glibc, so that the first program finds and tries the second as it does on RHEL 7."""
        root = self.work / "rhel7"
        for folder in ("proc", "dev", "libstdc++", self.work.relative_to("/")):
            (root / folder).mkdir(parents=True)
        shutil.copytree(self.old_glibc / "lib64", root / "lib64", symlinks=True, ignore=shutil.ignore_patterns("*.a", "gconv", "locale"))
        for library in ("libstdc++.so.6", "libgcc_s.so.1"):
            shutil.copy(self.new_libstdcxx / library, root / "libstdc++")
        enter = 'for folder in /proc /dev "$0"; do mount --bind "$folder" "$0/rhel7$folder"; done; exec chroot "$0/rhel7" "$@"'
        chroot = ("unshare", "--mount", "sh", "-ec", enter, self.work)
        assert "version 2.17" in run(*chroot, "/lib64/libc.so.6")
        server = servers.Server("paddock", self.work / "old-glibc")
        server.program = script(self.work / "old-glibc-paddock", *chroot, self.work / "x86_64/bin/paddock")
        keeps_a_write(server, "/in-memory")
        assert "/in-memory" in run(server.program, "log", "print", next(server.data_dir.glob("version-2/log.1")))
        assert "libstdc++.so.6" in run(server.program, "version", "--features")
        server.settings["paddock.store"] = "disk"
        server.launch()
        assert server.wait_end(WAIT_SECONDS) == 3 and "cannot load RocksDB" in server.log_text(), server.log_tail()
        server.prefix = ["env", "LD_LIBRARY_PATH=/libstdc++"]
        keeps_a_write(server, "/on-disk")

    def arm64_packages(self) -> None:
        deb, rpm = (next(self.packages.glob(f"aarch64/{pattern}")) for pattern in ("paddock_*_arm64.deb", "paddock-*.aarch64.rpm"))
        assert run("dpkg-deb", "-f", deb, "Depends") == "libc6 (>= 2.17), libstdc++6, passwd\n"
        run("dpkg-deb", "-x", deb, self.work / "deb")
        run(stage.ROOT / "tools/with-rpm", "rpm", "--root", self.work / "rpm", "-i", "--ignorearch", "--nodeps", "--noscripts", rpm)
        for kind in ("deb", "rpm"):
            for file in (*PROGRAMS.values(), "lib/paddock/librocksdb.so"):
                run("cmp", self.work / "aarch64" / file, self.work / kind / "usr" / file)

    def image(self) -> None:
        archive = f"oci-archive:{next(self.packages.glob('paddock-*-oci.tar'))}"
        arm64, amd64 = (run("podman", "pull", "--quiet", "--arch", arch, archive).split()[-1] for arch in ("arm64", "amd64"))
        assert run("podman", "image", "inspect", "--format", "{{.Architecture}}", arm64, amd64).split() == ["arm64", "amd64"]
        assert run("podman", "run", "--rm", "--network", "none", amd64, "paddock", "version", "--features") == "disk-store\n"
        root = pathlib.Path(run("podman", "image", "mount", arm64).strip())
        try:
            heads = [file.read_bytes()[:20] for file in root.rglob("*") if file.is_file() and not file.is_symlink()]
            assert {head[18] for head in heads if head.startswith(b"\x7fELF")} == {ELF_ARM64}, "a file is not for arm64"
            for name, *arguments in (("bash", "-c", ":"), ("sh", "-c", ":"), ("busybox", "true"), ("nc", "-h")):
                run(self.qemu, "-L", root, root / "usr/bin" / name, *arguments)
            server = servers.Server("paddock", self.work / "image", {"paddock.store": "disk"})
            server.program = script(self.work / "image-paddock", self.qemu, "-L", root, root / "opt/paddock/bin/paddock")
            keeps_a_write(server, "/in-the-image")
        finally:
            run("podman", "image", "unmount", arm64)

    def mixed_ensemble(self, store: str) -> None:
        """Each architecture leads, gets the tree from the other, and starts on the other's files."""
        settings = {"paddock.store": store, "tickTime": "2000", "admin.enableServer": "true", "admin.serverAddress": servers.HOST}
        ensemble = members.Ensemble("paddock", self.work / f"ensemble-{store}", settings=settings)
        native, emulated = self.work / "x86_64/bin/paddock", self.arm64(store)
        written: list[str] = []

        def write_on_each() -> None:
            ensemble.wait_all_serving(WAIT_SECONDS)
            for sid in ensemble.modes():
                with ensemble.client(sid, seconds=WAIT_SECONDS) as client:
                    for _ in range(50):
                        written.append(f"n{len(written)}")
                        client.create(f"/{written[-1]}", os.urandom(1000))

        def all_agree() -> None:
            ensemble.wait_all_serving(WAIT_SECONDS)
            trees = []
            for sid, server in ensemble.servers.items():
                with ensemble.client(sid, seconds=WAIT_SECONDS) as client:
                    members.sync(client)
                    assert set(client.children("/")) == {"zookeeper", *written}
                    trees.append([client.get_data(f"/{name}") for name in written])
                assert "digest mismatch" not in server.log_text() and server.store_dir.exists() == (store == "disk")
            assert trees[0] == trees[1] == trees[2]

        try:
            for programs in ((emulated, native, native), (native, emulated, emulated)):
                for server, program in zip(ensemble.servers.values(), programs, strict=True):
                    server.program = program
                    server.settings["admin.serverPort"] = servers.free_port()
                ensemble.start()
                assert ["os.arch=aarch64" in servers.four_letter(server, "envi") for server in ensemble.servers.values()] == [
                    program == emulated for program in programs]
                write_on_each()
                # One of the two that are alike comes back empty, while the single one leads.
                if (leader := ensemble.leader(WAIT_SECONDS)) != 1:
                    run(native, "transfer-leader", "--config", ensemble.servers[leader].config_path, 1)
                ensemble.wait_all_serving(WAIT_SECONDS)
                wiped = ensemble.servers[2]
                wiped.kill()
                shutil.rmtree(wiped.data_dir / "version-2")
                wiped.remove_store()
                write_on_each()
                wiped.start()
                all_agree()
                ensemble.servers[1].kill()
                wait_for("another leader", lambda: sorted(ensemble.modes().values()) == ["follower", "leader"])
                write_on_each()
                ensemble.servers[1].start()
                all_agree()
                ensemble.stop()
        finally:
            ensemble.stop()

    def kazoo(self, store: str) -> None:
        environment = {**os.environ, "PADDOCK": str(self.arm64(store)), "TEST_PROFILE": "disk" if store == "disk" else "plain"}
        print("      ", run(KAZOO, env=environment, seconds=KAZOO_SECONDS).splitlines()[-1])
