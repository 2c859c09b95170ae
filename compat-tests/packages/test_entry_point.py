"""The image's entry point outside of a container.

environments.jsonl has sets of variables, and the zoo.cfg and myid that the entry point of the official image 3.9.4 made of each.
To record them again, set OFFICIAL_ENTRY_POINT to the absolute path of that script.
"""
import json
import os
import pathlib
import re
import tempfile

from testkit import stage
from testkit.deployment.commands import run

CASES = pathlib.Path(__file__).with_name("environments.jsonl")
OURS = stage.ROOT / "docker/docker-entrypoint.sh"


def cases():
    return [json.loads(line) for line in CASES.read_text().splitlines()]


def environment(folder, variables):
    """The variables of the image with directories below the folder, which are made."""
    defaults = dict(re.findall(r"\b(ZOO\w+)=/?(\S+)", (stage.ROOT / "docker/Dockerfile").read_text()))
    defaults |= {"ZOO_DATA_LOG_DIR": "datalog", "ZOO_INIT_LIMIT": "5", "ZOO_SYNC_LIMIT": "2"}
    merged = {"PATH": os.environ["PATH"], "PADDOCK": str(stage.paddock_binary()), **defaults, **variables}
    for name in ("ZOO_CONF_DIR", "ZOO_DATA_DIR"):
        (folder / merged[name]).mkdir(parents=True, exist_ok=True)
    return merged


def result(command, variables):
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        merged = environment(folder, variables)
        run(*command, "true", cwd=folder, env=merged)
        lines = (folder / "conf/zoo.cfg").read_bytes().decode().split("\n")
        return {"zoo.cfg": [line for line in lines if line], "myid": (folder / merged["ZOO_DATA_DIR"] / "myid").read_bytes().decode()}


def record(official):
    CASES.write_text("".join(json.dumps({**case, "expected": result(["bash", official], case["variables"])}) + "\n" for case in cases()))


def test_it_writes_the_same_files_as_the_official_image():
    if official := os.environ.get("OFFICIAL_ENTRY_POINT"):
        record(official)
    for case in cases():
        got = result([OURS], case["variables"])
        assert got == case["expected"], f"{case}\n{got}"


def test_existing_files_win(tmp_path):
    run(OURS, "true", env=environment(tmp_path, {"ZOO_MY_ID": "2"}), cwd=tmp_path)
    said = run(OURS, "true", env=environment(tmp_path, {"ZOO_MY_ID": "3", "ZOO_TICK_TIME": "9"}), cwd=tmp_path)
    assert "ZOO_MY_ID has no effect" in said
    assert (tmp_path / "data/myid").read_text() == "2\n"
    assert "tickTime=2000\n" in (tmp_path / "conf/zoo.cfg").read_text()


def test_failed_mount_is_named(tmp_path):
    (tmp_path / "conf/zoo.cfg").mkdir(parents=True)
    assert "is a directory" in run(OURS, "true", env=environment(tmp_path, {}), cwd=tmp_path, code=2)
