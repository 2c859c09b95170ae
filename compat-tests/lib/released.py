"""The released program, for ensembles that have members of both releases."""
import os
import pathlib
import shutil
import subprocess

import languages
import stage

COMMIT = "ef62b5ea"
OWN_CRATES = ("paddock*", "jute")


def copy_dependencies(target: pathlib.Path, profile: str) -> None:
    """Copies what a build of this repository has compiled of other crates, so that only the release's own crates are compiled."""
    if (built := stage.ROOT / "target" / profile / "build").is_dir():
        shutil.copytree(built, target / profile / "build", ignore=shutil.ignore_patterns(*OWN_CRATES))


def build(folder):
    stage.need("git", "tar", "cargo")
    archive = subprocess.run(["git", "archive", COMMIT], cwd=stage.ROOT, stdout=subprocess.PIPE)
    if archive.returncode != 0:
        raise stage.Missing(f"this clone has no commit {COMMIT}: git fetch --unshallow")
    source = folder / "source"
    source.mkdir()
    subprocess.run(["tar", "-x"], cwd=source, input=archive.stdout, check=True)
    copy_dependencies(source / "target", "release")
    environment = os.environ | {"CARGO_TARGET_DIR": str(source / "target")}
    subprocess.run(["nice", "-n", "19", source / "tools" / "build-disk-store", "release", folder], env=environment, check=True)
    shutil.rmtree(source)


def program():
    """The released program with the disk store: RELEASED, or one that is built once from the history of this repository."""
    if chosen := os.environ.get("RELEASED"):
        return pathlib.Path(chosen).resolve()
    return languages.once("released", COMMIT, build) / "paddock"


def records(name: str, folder: pathlib.Path) -> list[pathlib.Path]:
    """Unpacks the sample `name` of each release in `tests/released` that has it, and returns the samples' folders."""
    found = []
    for archive in sorted((stage.ROOT / "tests/released").glob("*.tar.gz")):
        if f"{name}/" not in subprocess.check_output(["tar", "-tf", archive], text=True).splitlines():
            continue
        release = folder / archive.name.removesuffix(".tar.gz")
        release.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "--no-same-owner", "--touch", "-xf", archive, "-C", release, name], check=True)
        found.append(release / name)
    assert found, f"no release has recorded {name}"
    return found
