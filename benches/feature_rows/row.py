"""What a row is, how it is run beside its control, and when it passes."""
import dataclasses
import enum
import pathlib
import tempfile
from collections.abc import Callable

from .rig import Rig

# Small inputs fit into the CPU's caches, so a step on a large input may cost this much more than the job explains.
GROWTH_TOLERANCE = 2.5

type Scenario = Callable[[Rig, int], None]


class Control(enum.Enum):
    """The value is the highest acceptable ratio to this control."""
    ZOOKEEPER = 0.5
    FLOOR = 3.0


@dataclasses.dataclass(frozen=True)
class Row:
    """If `is_constant`, the job is the same for both inputs. Otherwise it grows with the input. Rows with a `title` are published."""
    name: str
    scenario: Scenario
    small: int
    large: int
    control: Control = Control.FLOOR
    is_constant: bool = False
    has_disk_store: bool = False
    title: str = ""

    @property
    def job_growth(self) -> float:
        return 1 if self.is_constant else self.large / self.small


@dataclasses.dataclass(frozen=True)
class Result:
    """CPU seconds, and the requests to the object store for both inputs."""
    row: Row
    small: float
    large: float
    control: float
    requests: tuple[int, int]

    @property
    def ratio(self) -> float:
        return self.large / self.control

    @property
    def growth(self) -> float:
        return self.large / self.small

    @property
    def misses(self) -> list[str]:
        limit = self.row.job_growth * GROWTH_TOLERANCE
        grows = self.growth > limit or self.requests[1] > self.requests[0] * limit
        return ["SLOW"] * (self.ratio > self.row.control.value) + ["GROWS"] * grows


def run_once(row: Row, kind: str, size: int, folder: pathlib.Path) -> Rig:
    with tempfile.TemporaryDirectory(dir=folder) as own, Rig(kind, pathlib.Path(own), row.has_disk_store) as rig:
        row.scenario(rig, size)
    return rig


def run(row: Row, rounds: int, folder: pathlib.Path) -> Result:
    """The cheapest round counts, because other load and a cold JVM only add CPU time."""
    small, large, controls = [], [], []
    for _ in range(rounds):
        small.append(run_once(row, "paddock", row.small, folder))
        large.append(run_once(row, "paddock", row.large, folder))
        is_floor = row.control is Control.FLOOR
        controls.append(large[-1].floor_seconds if is_floor else run_once(row, "java", row.large, folder).seconds)
    small_seconds, large_seconds = (min(rig.seconds for rig in rigs) for rigs in (small, large))
    return Result(row, small_seconds, large_seconds, min(controls), (small[-1].requests, large[-1].requests))
