"""Measures stalls of the test machine. Only a measured stall allows a test to retry after an expired session or a lost lock."""
import os
import pathlib
import tempfile
import threading
import time
from typing import Self

INTERVAL_SECONDS = 0.1


class StallMeter:
    """A thread that sleeps and syncs a file in turn, and so waits for the CPU and the disk as a server does. It contacts no server."""

    def __init__(self, folder: pathlib.Path) -> None:
        # The longest delay of one round. The value is final after the `with` block.
        self.longest_seconds = 0.0
        self._folder = folder
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._measure, args=(time.monotonic(),))

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def _measure(self, began: float) -> None:
        with tempfile.TemporaryFile(dir=self._folder, buffering=0) as file:
            is_last = False
            while not is_last:
                is_last = self._is_over.wait(INTERVAL_SECONDS)
                file.write(b".")
                os.fsync(file.fileno())
                ended = time.monotonic()
                self.longest_seconds = max(self.longest_seconds, ended - began - INTERVAL_SECONDS)
                began = ended
