"""The command line and the loop of a stage, with the helpers that most cases need.

A stage is an executable `compat-tests/NAME/run` whose first comment says what it tests:

    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
    import runner

    def survives_a_restart(folder): ...

    runner.main([survives_a_restart])

A case gets an empty folder, and fails by an exception. Its servers are ended for it. The folder of a failed case stays in `.work/NAME`.
"""
import argparse
import pathlib
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from xml.etree import ElementTree

import servers
import stage
from waiting import wait_for

sys.path.append(str(stage.TESTS / "ensemble"))

from members import Ensemble

__all__ = ["Ensemble", "main", "wait_for"]

Case = Callable[[pathlib.Path], object]
Cases = Iterable[Case] | Mapping[str, Case]


def by_name(cases: Cases) -> dict[str, Case]:
    return dict(cases) if isinstance(cases, Mapping) else {case.__name__: case for case in cases}


def run_case(case: Case, folder: pathlib.Path, keep: bool) -> None:
    folder.mkdir(parents=True)
    try:
        case(folder)
    finally:
        servers.kill_all()
    if not keep:
        shutil.rmtree(folder, ignore_errors=True)


def main(cases: Cases, long_cases: Cases = ()) -> None:
    """Runs the cases that the command line selects, and ends the process. `long_cases` run only with --long or by name."""
    short = by_name(cases)
    known = short | by_name(long_cases)
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="CASE", help="run only these cases")
    parser.add_argument("--only", nargs="+", default=[], metavar="CASE", help="the same")
    parser.add_argument("--long", action="store_true", help="also run the cases that are too long for `make gate`")
    parser.add_argument("--list", action="store_true", help="print the names of all cases")
    parser.add_argument("--keep", action="store_true", help="keep the folders of cases that passed")
    parser.add_argument("--junit", type=pathlib.Path, metavar="FILE", help="write the results as JUnit XML")
    options = parser.parse_args()
    if options.list:
        print("\n".join(known))
        return
    chosen = options.names + options.only
    if unknown := [name for name in chosen if name not in known]:
        parser.error(f"no such case: {', '.join(unknown)}; --list names them")
    running = stage.Stage(pathlib.Path(sys.argv[0]).resolve().parent.name, options.keep)
    suite = ElementTree.Element("testsuite", name=running.name)
    for name in dict.fromkeys(chosen or (known if options.long else short)):
        began = time.monotonic()
        before = {"failure": running.failed, "skipped": running.skipped}
        running.case(name, run_case, known[name], running.work / name.replace(":", "-"), options.keep)
        element = ElementTree.SubElement(suite, "testcase", name=name, time=f"{time.monotonic() - began:.3f}")
        for outcome, count in (("failure", running.failed), ("skipped", running.skipped)):
            if count > before[outcome]:
                ElementTree.SubElement(element, outcome)
    if options.junit:
        ElementTree.ElementTree(suite).write(options.junit, encoding="utf-8")
    running.finish()
