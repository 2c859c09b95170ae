"""A control group, of version 1 or 2, that limits the memory of servers, page cache included."""
import contextlib
import os
import pathlib
import shutil
import subprocess

MOUNT = pathlib.Path("/sys/fs/cgroup")
# Under cgroup v2, a group that has processes cannot limit the memory of its children. In a container without systemd,
# .github/workflows/long.yml therefore moves all processes into this group, which has no limits of its own.
CONTAINER_LEAF = MOUNT / "paddock-job"


@contextlib.contextmanager
def memory_limit(size, suffix=""):
    """Yields the words before a command that run it within `size` bytes; none where this user can make no group.

    The limits of this process's own group stay in force. The new group's processes must have ended when the block does.
    Groups that exist at the same time need a `suffix` each.
    """
    groups = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        parent = MOUNT / "memory" / groups["memory"].lstrip("/")
        limit, swap = "memory.limit_in_bytes", "memory.swappiness"
    else:
        parent = MOUNT / groups.get("", "").lstrip("/")
        if parent == CONTAINER_LEAF:
            parent = MOUNT
        limit, swap = "memory.max", "memory.swap.max"
    group = parent / f"paddock-{os.getpid()}{suffix}"
    with contextlib.ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            # "r+" creates no file, should the folder be an ordinary one.
            with open(group / limit, "r+") as file:
                file.write(str(size))
            if (group / swap).exists():
                (group / swap).write_text("0")
            prefix = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]
        except OSError:
            prefix = [] if "memory" in groups else systemd_scope(size)
        yield prefix if prefix and subprocess.run([*prefix, "true"], stderr=subprocess.DEVNULL).returncode == 0 else []


def systemd_scope(size):
    """In version 2 a group that has processes cannot pass the memory controller down, so systemd has to make one."""
    if shutil.which("systemd-run") is None:
        return []
    user = ["--user"] if os.geteuid() else []
    return ["systemd-run", *user, "--scope", "--quiet", "-p", f"MemoryMax={size}", "-p", "MemorySwapMax=0"]
