"""Steps on the web page that several test modules share."""
import contextlib
import time

from testkit import url
from testkit.browser import ENTER

from .fixtures import ALICE


@contextlib.contextmanager
def opened(page, server, view):
    page.go(f"{url(server)}/#{view}")
    try:
        page.emulate()
        yield page
    except Exception:
        page.screenshot(f"failed-{time.strftime('%H%M%S')}")
        raise
    finally:
        assert page.errors() == []


def screenshots(page, name):
    for suffix, scheme, is_phone in (("dark", "dark", False), ("phone", "light", True), ("light", "light", False)):
        page.emulate(scheme, is_phone)
        page.screenshot(f"{name}-{suffix}")


def log_in(page, login=ALICE):
    page.click("#login")
    page.keys(login.replace(":", "\ue004") + ENTER)
