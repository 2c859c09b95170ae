"""Refusals must not lead the operator to delete intact data unknowingly."""
from testkit import run_paddock


def test_a_conversion_in_place_does_not_advise_deleting_its_source(tmp_path):
    snapshot = tmp_path / "snapshot.1"
    snapshot.touch()
    refusal = run_paddock("snapshot", "convert", snapshot, "--to", "plain", "--output", tmp_path, code=2)
    assert f"{snapshot} exists: choose another directory" in refusal.stderr


def test_initialize_does_not_advise_deleting_the_data(server):
    refusal = run_paddock("initialize", server.config_path, code=1)
    assert "nothing was changed" in refusal.stdout and "--force" not in refusal.stdout + refusal.stderr
