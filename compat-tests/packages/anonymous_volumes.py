"""A Compose service of Confluent's kind that names no volumes gets another image, with Docker's own Compose on Podman's API."""
import json
import os
import pathlib
import subprocess

from testkit import installs
from testkit.deployment.commands import run, succeeds, wait_for

COMPOSE = "docker-compose=5.5.1"
# Confluent's image cannot be had from the registries of the tests. These are its user and its volumes.
STAND_IN = "FROM paddock\nUSER 1000\nVOLUME /var/lib/zookeeper/data /var/lib/zookeeper/log /etc/zookeeper/secrets\n"


def install() -> pathlib.Path:
    return next(installs.conda(COMPOSE).rglob("docker-compose"))


def stay(compose: pathlib.Path, folder: pathlib.Path) -> None:
    """The plain image is the control: it shows that Compose hands over only what the new image declares."""
    folder.mkdir()
    (folder / "Dockerfile").write_text(STAND_IN)
    run("podman", "build", "--quiet", "-t", "stand-in", folder)
    socket = pathlib.Path(os.environ["CONTAINERS_CONF"]).with_name("api.sock")

    def znodes_with(image: str) -> str:
        variables = {"ZOOKEEPER_CLIENT_PORT": "2181", "ZOOKEEPER_TICK_TIME": "2000"}
        service = {"image": f"localhost/{image}", "container_name": "one", "network_mode": "none", "environment": variables}
        (folder / "compose.yaml").write_text(json.dumps({"services": {"zookeeper": service}}))
        run(compose, "up", "-d", cwd=folder, env={**os.environ, "DOCKER_HOST": f"unix://{socket}"})
        wait_for("the server", lambda: succeeds("podman", "exec", "one", "zkCli.sh", "ls", "/"))
        return run("podman", "exec", "one", "zkCli.sh", "ls", "/")

    with subprocess.Popen(["podman", "system", "service", "--time=0", f"unix://{socket}"]) as api:
        try:
            wait_for("Podman's API", socket.exists)
            znodes_with("stand-in")
            run("podman", "exec", "one", "zkCli.sh", "create", "/brokers")
            assert "brokers" in znodes_with("paddock:confluent")
            assert "brokers" in znodes_with("stand-in")
            assert "brokers" not in znodes_with("paddock")
        finally:
            api.terminate()
