"""A real file system on a device with the latency, bandwidth and request rate of a basic cloud volume. It needs root."""
import contextlib
import os
import pathlib
import statistics
import time
from collections.abc import Iterator

import measure
from testkit import debian, servers, volumes, wait_for

LATENCY_US = 1000
BYTES_PER_SECOND = 125_000_000
REQUESTS_PER_SECOND = 3000


@contextlib.contextmanager
def cloud_volume(path: pathlib.Path, file_system: str) -> Iterator[volumes.Volume]:
    volumes.use_private_mounts()
    fuse = debian.unpacked("fuse", "libfuse3-dev")
    program = path.with_name("modelled_device")
    if not program.exists():
        inputs = [measure.HERE / "modelled_device.c", *fuse.rglob("libfuse3.a")]
        volumes.run("cc", "-O2", f"-I{fuse}/usr/include/fuse3", "-o", program, *inputs)
    image = path.with_name(f"{path.name}.device")
    image.touch()
    # A real device does not wait for the CPU, so the model runs at a high priority.
    command = ["nice", "-n", -15, program, image, volumes.IMAGE_BYTES, LATENCY_US, BYTES_PER_SECOND, REQUESTS_PER_SECOND]
    device = servers.launch(list(map(str, command)), path.parent, path.with_name("device.log"))
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(device.kill)
        wait_for(lambda: image.stat().st_size, "the modelled device")
        cleanup.callback(volumes.run, "umount", "--lazy", image)
        yield cleanup.enter_context(volumes.volume(path, file_system, image))


def device_write_ms(volume: volumes.Volume) -> float:
    """The median time to overwrite and sync one block, which is the lower limit for a durable write."""
    times = []
    with open(volume.path / "one-block", "wb", buffering=0) as file:
        for _ in range(100):
            began = time.perf_counter()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)
