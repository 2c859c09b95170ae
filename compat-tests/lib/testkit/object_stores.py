"""Exports the S3 server of the stage `archive`. A test that starts it needs `@pytest.mark.isolated(prepare=[seaweed_program])`."""
import importlib

_seaweed = importlib.import_module("compat-tests.archive.seaweed")

BUCKET = _seaweed.BUCKET
Seaweed = _seaweed.Seaweed
seaweed_program = _seaweed.installs.seaweed
