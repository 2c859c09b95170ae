"""The output of `make packages` in containers, under systemd, with glibc 2.17 and under qemu. This installs Podman and debootstrap.

The packages are built in a fresh clone, or with IN_PLACE=true in this repository. If PADDOCK is set, they contain that binary.
PREVIOUS is the binary of the package that is upgraded. Only module fixtures can download anything.
"""
import os
import pathlib
import platform
import tempfile
from unittest import mock

import pytest
from testkit import debian, installs, namespaces, stage
from testkit.deployment import commands, engine

from . import anonymous_volumes, containers, release_site, service, test_release, test_rpm_package, tutorials
from .platforms import STORES, Platforms

# The six optimized builds take about 90 minutes on two idle cores.
BUILD_SECONDS = 4 * 3600
IS_GIVEN = "PADDOCK" in os.environ

pytestmark = pytest.mark.long


@pytest.fixture(scope="module", autouse=True)
def _engine():
    # Podman needs a short path.
    with tempfile.TemporaryDirectory(prefix="paddock-", ignore_cleanup_errors=True) as folder, mock.patch.dict(os.environ):
        engine.set_up(pathlib.Path(folder))
        yield
        commands.attempt("umount", f"{folder}/storage/overlay")


@pytest.fixture(autouse=True)
def _own_network(tmp_path):
    with namespaces.restored():
        engine.leave_the_network()
        yield
        engine.remove_containers(tmp_path / "containers.log")


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    if os.environ.get("IN_PLACE") == "true":
        commands.run("make", "packages", cwd=stage.ROOT, env={**os.environ, "MAKEFLAGS": ""}, seconds=BUILD_SECONDS)
        return stage.ROOT
    clone = tmp_path_factory.mktemp("clone", numbered=False)
    commands.run("git", "clone", "-q", stage.ROOT, clone)
    flags = f"PADDOCK={stage.paddock_binary()} DISK_STORE={stage.disk_store_binary()}" if IS_GIVEN else ""
    commands.run(*commands.manual("install", "Build the packages"), cwd=clone, env=os.environ | {"MAKEFLAGS": flags}, seconds=BUILD_SECONDS)
    return clone


@pytest.fixture(scope="module")
def program(request):
    return stage.paddock_binary() if IS_GIVEN else request.getfixturevalue("clone") / f"target/portable/{platform.machine()}/paddock"


@pytest.fixture(scope="module")
def previous(program):
    return pathlib.Path(os.environ.get("PREVIOUS") or program).resolve()


@pytest.fixture(scope="module")
def tool(request):
    """The result of the installer that `with_tool` names."""
    return request.param()


def with_tool(install):
    return pytest.mark.parametrize("tool", [install], indirect=True, ids=[pytest.HIDDEN_PARAM])


@pytest.fixture(scope="module")
def platforms(tmp_path_factory, clone):
    if IS_GIVEN:
        pytest.skip("the binary in PADDOCK has no packages for other platforms")
    release_site.install()
    return Platforms(tmp_path_factory.mktemp("platforms"), clone / "target/packages")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return tutorials.Site(tmp_path_factory.mktemp("site"))


@pytest.mark.parametrize("check", [containers.size, containers.disk_store, containers.first_attempts, containers.any_user_and_read_only])
def test_the_image_works(clone, check):
    check()


def test_the_image_runs_one_server(clone):
    containers.one_server(clone)


def test_the_image_behaves_like_the_official_one(clone, tmp_path):
    containers.habits_of_the_official_image(tmp_path / "volume")


@with_tool(anonymous_volumes.install)
def test_confluents_anonymous_volumes_stay(clone, tool, tmp_path):
    anonymous_volumes.stay(tool, tmp_path / "anonymous")


@with_tool(lambda: debian.unpacked("prometheus-server", "prometheus"))
def test_the_compose_ensemble_survives_restarts_and_a_restore(clone, tool):
    containers.journey(clone, tool / "usr/bin/prometheus")


@with_tool(installs.bare_debian)
def test_the_debian_package_is_installed_upgraded_and_purged(clone, previous, tool, tmp_path):
    service.life(tool, tmp_path / "debian", clone, previous)


@with_tool(lambda: installs.bare_debian("rpm"))
def test_an_rpm_platform_keeps_the_data_through_upgrade_and_removal(clone, previous, tool, tmp_path):
    test_rpm_package.life(tool, tmp_path / "rpm", clone / "target/packages", previous)


@pytest.mark.parametrize("check", [Platforms.symbols, Platforms.under_old_glibc, Platforms.arm64_packages, Platforms.image])
def test_the_packages_suit_each_platform(platforms, check):
    check(platforms)


@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("check", [Platforms.mixed_ensemble, Platforms.kazoo])
def test_the_arm64_platform_serves(platforms, check, store):
    check(platforms, store)


def test_both_platforms_are_published(platforms, tmp_path):
    test_release.real_packages(tmp_path, platforms.packages)


def test_every_block_of_the_manual_has_run():
    commands.all_blocks_ran("install", "containers")


def test_the_tutorials_unit_outlasts_a_late_address_and_a_busy_port(site, program):
    site.logged(tutorials.unit, program)


@pytest.mark.parametrize("recipe", ["mariadb", "mysql"])
def test_the_tutorial_works(site, program, recipe):
    site.logged(tutorials.tutorial, program, recipe)
