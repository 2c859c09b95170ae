"""The released program, for ensembles that have members of both releases."""
import os
import pathlib
import shutil
import subprocess

import languages
import stage

COMMIT = "300af313"


def program():
    """The released program with the disk store: RELEASED, or one that is built once from the history of this repository."""
    def build(folder):
        stage.need("git", "tar", "cargo")
        archive = subprocess.run(["git", "archive", COMMIT], cwd=stage.ROOT, stdout=subprocess.PIPE)
        if archive.returncode != 0:
            raise stage.Missing(f"this clone has no commit {COMMIT}: git fetch --unshallow, or name the program")
        source = folder / "source"
        source.mkdir()
        subprocess.run(["tar", "-x"], cwd=source, input=archive.stdout, check=True)
        environment = os.environ | {"CARGO_TARGET_DIR": str(source / "target")}
        subprocess.run([source / "tools" / "build-disk-store", "release", folder], env=environment, check=True)
        shutil.rmtree(source)
    if chosen := os.environ.get("RELEASED"):
        return pathlib.Path(chosen).resolve()
    return languages.once("released", COMMIT, build) / "paddock"
