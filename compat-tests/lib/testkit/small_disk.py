"""A file system that a test can fill, made without root."""
import pathlib
import subprocess

from . import servers, stage


def small_disk(server: servers.Server, mount: pathlib.Path, mib: int) -> pathlib.Path:
    """Mounts it in a namespace in which the server will run, and returns its path for this process. It outlasts restarts."""
    stage.need("unshare", "nsenter")
    mount.mkdir()
    script = f'mount -t tmpfs -o size={mib}m tmpfs "$0" && echo && exec sleep infinity'
    command = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, mount]
    holder = servers.launch(command, server.folder, server.log_path, stdout=subprocess.PIPE)
    if not holder.stdout.readline():
        raise stage.Missing(f"no mount namespace: {server.log_text()}")
    server.prefix = ["nsenter", f"--target={holder.pid}", "--user", "--mount", "--preserve-credentials"]
    return pathlib.Path(f"/proc/{holder.pid}/root{mount}")
