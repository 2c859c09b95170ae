"""Random reads of files without a server: what the disk gives, and what reading it does to the rest of the machine."""
import contextlib
import mmap
import os
import pathlib
import random
import threading
import time

# The size of a block of the disk store.
BLOCK_BYTES = 8192


def read_until(stop: threading.Event, paths: list[pathlib.Path]) -> dict[str, float]:
    """Reads one block at a time, past the page cache. Returns the reads per second, and their p50 and p99 in µs."""
    with contextlib.ExitStack() as stack:
        files = []
        for path in paths:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT)
            stack.callback(os.close, descriptor)
            files.append((descriptor, max(1, path.stat().st_size // BLOCK_BYTES)))
        # O_DIRECT needs an aligned buffer.
        buffer, micros, began = stack.enter_context(mmap.mmap(-1, BLOCK_BYTES)), [], time.monotonic()
        while not stop.is_set():
            descriptor, blocks = random.choice(files)
            offset, before = random.randrange(blocks) * BLOCK_BYTES, time.monotonic()
            os.preadv(descriptor, [buffer], offset)
            micros.append((time.monotonic() - before) * 1e6)
    rate = len(micros) / (time.monotonic() - began)
    micros.sort()
    return {"ops": rate, "p50": micros[len(micros) // 2], "p99": micros[len(micros) * 99 // 100]}
