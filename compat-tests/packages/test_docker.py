"""Runs `docker compose up` and the commands of docs/operating/containers.md on Docker, whose defaults differ from Podman's.

The commands run in a clone of the last commit that is made as Git for Windows makes it. They build the image from source, and delete
volumes, so these tests need a disposable Docker engine without volumes, containers or a `paddock` image.
"""
import contextlib
import pathlib
import re

import pytest
from testkit import stage
from testkit.deployment.commands import all_blocks_ran, attempt, manual, run, succeeds

BUILD_SECONDS = 3 * 3600
ENSEMBLE = "docker/compose-ensemble.yaml"

pytestmark = pytest.mark.long


@pytest.fixture(scope="module", autouse=True)
def _clone(tmp_path_factory):
    stage.need("docker")
    if not succeeds("docker", "info"):
        pytest.skip("no Docker engine is running")
    if any(run("docker", *words, "--quiet").strip() for words in (["volume", "ls"], ["ps", "--all"], ["images", "paddock"])):
        pytest.skip("this Docker engine has volumes, containers or a paddock image: use a disposable engine")
    clone = tmp_path_factory.mktemp("checkout")
    run("git", "clone", "--quiet", "--config", "core.autocrlf=true", stage.ROOT, clone)
    with contextlib.chdir(clone):
        yield


def compose(*words):
    return run("docker", "compose", *words, seconds=BUILD_SECONDS)


@pytest.mark.parametrize(("service", "options"), [("zoo", ()), ("zoo2", ("--file", ENSEMBLE))], ids=["standalone", "ensemble"])
def test_compose_up_builds_and_starts_the_image(service, options):
    compose(*options, "up", "--wait")
    compose(*options, "exec", "-T", service, "zkCli.sh", "create", "/built")
    assert "tickTime=2000" in compose(*options, "run", "--rm", "-T", service, "config")
    compose(*options, "down", "--volumes")
    run("docker", "image", "rm", "paddock")


def test_the_manuals_commands_start_one_server():
    build = re.search("`(docker build .*?)`", pathlib.Path("docs/operating/containers.md").read_text())[1]
    run(*build.split(), seconds=BUILD_SECONDS)
    assert "Mode: standalone" in run(*manual("containers", "One server"))
    assert "[zookeeper]" in run(*manual("containers", "One server", 1))


def test_the_manuals_restore_works_and_deletes_nothing_without_a_backup(monkeypatch):
    def cli(*words):
        compose("up", "--wait")
        return compose("exec", "-T", "zoo2", "zkCli.sh", *words)

    run(*manual("containers", "Three servers"))
    monkeypatch.setenv("COMPOSE_FILE", ENSEMBLE)
    cli("create", "/before")
    run(*manual("containers", "Restart or upgrade"))
    # There is no backup yet. Unlike `bash -e`, an operator's shell continues after an error.
    pathlib.Path("backups").mkdir()
    attempt("bash", "-c", manual("containers", "Restore")[-1])
    assert "[before, zookeeper]" in cli("ls", "/")
    run(*manual("containers", "Back up"))
    cli("create", "/after")
    run(*manual("containers", "Restore"))
    assert "[before, zookeeper]" in cli("ls", "/")
    compose("down", "--volumes")


def test_every_block_of_the_manual_has_run():
    all_blocks_ran("containers")
