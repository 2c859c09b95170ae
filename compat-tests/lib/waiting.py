"""Waiting for a condition, with a limit."""
import time
from collections.abc import Callable

import stage

SECONDS = 20
PAUSE_SECONDS = 0.05

Errors = tuple[type[Exception], ...]


def wait_for[T](question: Callable[[], T], what: str, seconds: float = SECONDS, pause: float = PAUSE_SECONDS, errors: Errors = ()) -> T:
    """Asks until the answer is true, and returns it. One of `errors` counts as a no, and is shown if it was the last answer."""
    deadline = time.monotonic() + seconds
    while True:
        failure = None
        try:
            if answer := question():
                return answer
        except errors as error:
            failure = error
        if time.monotonic() > deadline:
            raise AssertionError(f"{what} did not come in {seconds} s") from failure
        time.sleep(pause)


def retry[T](attempt: Callable[[], T], what: str, seconds: float = SECONDS) -> T:
    """Like `wait_for`, for an operation that should succeed at once. If it does not, the summary of the gate counts that."""
    if answer := attempt():
        return answer
    stage.report_retry(f"{what} needed more than one attempt")
    return wait_for(attempt, what, seconds)


def eventually[T](check: Callable[[], T], seconds: float = SECONDS, pause: float = PAUSE_SECONDS, errors: Errors = (AssertionError,)) -> T:
    """Returns the result of the first call that neither raises one of `errors` nor returns False."""
    def results() -> list[T]:
        result = check()
        return [] if result is False else [result]

    return wait_for(results, "a successful call", seconds, pause, errors)[0]
