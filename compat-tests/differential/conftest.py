"""The stage's script runs test_runner.py itself."""
collect_ignore = ["test_runner.py"]
