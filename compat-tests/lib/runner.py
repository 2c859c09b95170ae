"""The command line and the loop of a stage script. New tests use pytest instead; see CONTRIBUTING.md.

A case gets an empty folder, and fails by an exception. Its servers are ended for it. The folder of a failed case stays in `.work/NAME`.
"""
import argparse
import concurrent.futures
import functools
import pathlib
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from xml.etree import ElementTree

import failures
import servers
import stage
from waiting import wait_for

sys.path.append(str(stage.TESTS / "ensemble"))

from custom_ensemble import CustomEnsemble
from members import Ensemble

__all__ = ["CustomEnsemble", "Ensemble", "by_name", "command_line", "main", "wait_for"]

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
    failures.check()
    if not keep:
        shutil.rmtree(folder, ignore_errors=True)


def record_outcome(element: ElementTree.Element, case: Case, folder: pathlib.Path) -> None:
    """Runs a case, and adds its duration and outcome to its JUnit element."""
    began = time.monotonic()
    try:
        case(folder)
    except Exception as error:
        ElementTree.SubElement(element, "skipped" if isinstance(error, stage.Missing) and not stage.in_ci() else "failure")
        raise
    finally:
        element.set("time", f"{time.monotonic() - began:.3f}")


def command_line() -> argparse.ArgumentParser:
    """The options of the stages that use this runner. A stage can add its own, and pass the parser to `main`."""
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="CASE", help="run only these cases")
    parser.add_argument("--only", nargs="+", default=[], metavar="CASE", help="the same")
    parser.add_argument("--long", action="store_true", help="also run the cases that are too long for `make gate`")
    parser.add_argument("--list", action="store_true", help="print the names of all cases")
    parser.add_argument("--keep", action="store_true", help="keep the folders of cases that passed")
    parser.add_argument("--junit", type=pathlib.Path, metavar="FILE", help="write the results as JUnit XML")
    return parser


def main(cases: Cases, long_cases: Cases = (), *, parser: argparse.ArgumentParser | None = None, substrings: bool = False,
         managed: bool = True, jobs: int = 1) -> None:
    """Runs the cases that the command line selects, and ends the process.

    long_cases  run only with --long, or by name unless `substrings` is set
    parser      the result of `command_line`, with the stage's own options
    substrings  a CASE on the command line selects every title that contains it
    managed     if false, each case creates its own folder and stops its own servers, so cases can share a process or run in parallel
    jobs        the number of cases that run in parallel
    """
    assert jobs == 1 or not managed, "the end of a managed case would kill the servers of the parallel cases"
    short = by_name(cases)
    known = short | by_name(long_cases)
    parser = parser or command_line()
    options = parser.parse_args()
    if options.list:
        print("\n".join(known))
        return
    words = options.names + options.only
    offered = list(known if options.long else short)
    if substrings:
        chosen = [title for title in offered if not words or any(word in title for word in words)]
        unknown = [] if chosen else words
    else:
        chosen = words or offered
        unknown = [word for word in words if word not in known]
    if unknown:
        parser.error(f"no such case: {', '.join(unknown)}; --list names them")
    running = stage.Stage(stage.current, options.keep)
    suite = ElementTree.Element("testsuite", name=running.name)
    elements = {title: ElementTree.SubElement(suite, "testcase", name=title, time="0.000") for title in dict.fromkeys(chosen)}

    def run(title: str) -> None:
        case = functools.partial(run_case, known[title], keep=options.keep) if managed else known[title]
        folder = running.work / title.rpartition(": ")[2].replace(":", "-").replace(" ", "_")
        running.case(title, record_outcome, elements[title], case, folder)

    if jobs == 1:
        # A signal interrupts a case only in the main thread.
        for title in elements:
            run(title)
    else:
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            list(pool.map(run, elements))
    if options.junit:
        ElementTree.ElementTree(suite).write(options.junit, encoding="utf-8")
    running.finish()
