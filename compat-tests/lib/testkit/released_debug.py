"""A debug build of the last release. As a command it builds it, so that the gate compiles nothing beside its stages."""
import pathlib
import shutil
import subprocess

from released import COMMIT, copy_dependencies

from . import languages, stage


def build(folder: pathlib.Path) -> None:
    """In a build folder of its own: in a shared one, cargo would take crates of this repository for those of the release."""
    stage.need("cargo", "git")
    if subprocess.run(["git", "cat-file", "-e", COMMIT], cwd=stage.ROOT).returncode != 0:
        raise stage.Missing(f"this clone has no commit {COMMIT}: git fetch --unshallow")
    source = folder / "source"
    source.mkdir()
    files = subprocess.run(["git", "archive", COMMIT], cwd=stage.ROOT, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x"], cwd=source, input=files, check=True)
    target = source / "target"
    copy_dependencies(target, "debug")
    # Selecting a test gives the dependencies the features that they have in `make test`, so that cargo can reuse the copies.
    selection = ["--workspace", "--test", "links"]
    subprocess.run(["cargo", "build", "--locked", "--target-dir", target, *selection], cwd=source, check=True)
    (folder / "bin").mkdir()
    shutil.move(target / "debug" / "paddock", folder / "bin")
    shutil.rmtree(source)


def program() -> pathlib.Path:
    return languages.once("released-debug", COMMIT, build) / "bin" / "paddock"


if __name__ == "__main__":
    print(program())
