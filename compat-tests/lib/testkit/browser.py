"""Headless Chromium, driven through chromedriver with the WebDriver protocol."""
import base64
import contextlib
import http.client
import json
import os
import shutil
import signal

from . import debian, deps, eventually, servers, stage

SECONDS = 60
ENTER, ESCAPE, CONTROL, RELEASE, LEFT, RIGHT, DOWN = "\ue007", "\ue00c", "\ue009", "\ue000", "\ue012", "\ue014", "\ue015"
TAB = "\ue004"
FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
    "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {servers.HOST}",
]


class DriverError(Exception):
    """The driver refused a command."""


def install():
    """Chromium needs dozens of libraries and fonts, so it is installed into the system, and only on a machine for CI."""
    if stage.in_ci() and not (shutil.which("chromium") and shutil.which("chromedriver")):
        stage.need("apt-get")
        command = ["apt-get", "install", "-y", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=200", "chromium", "chromium-driver"]
        with deps.locked("system-packages"):
            try:
                debian.run(command, stage.ROOT)
            except stage.Missing:
                debian.run(["apt-get", "update"], stage.ROOT)
                debian.run(command, stage.ROOT)
    stage.need("chromium", "chromedriver")


def retry(action):
    """Repeats an action until it succeeds: the page fills and replaces its elements as answers arrive."""
    return eventually(action, SECONDS, pause=0.1, errors=(DriverError, AssertionError, ConnectionRefusedError))


class Browser:
    def __init__(self, folder):
        install()
        self.folder, self.port, self.session = folder, servers.free_port(), ""
        self.driver = servers.launch(["chromedriver", f"--port={self.port}"], folder, folder / "chromedriver.log")
        retry(lambda: self.command("/status"))
        options = {"binary": shutil.which("chromium"), "args": FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else [])}
        wanted = {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}
        self.session = "/session/" + self.command("/session", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]

    def quit(self):
        with contextlib.suppress(DriverError, OSError):
            self.command("", method="DELETE")
        os.killpg(self.driver.pid, signal.SIGKILL)

    def command(self, path, body=None, method="GET"):
        with contextlib.closing(http.client.HTTPConnection(servers.HOST, self.port, timeout=2 * SECONDS)) as connection:
            connection.request(*((method, self.session + path) if body is None else ("POST", self.session + path, json.dumps(body))))
            response = connection.getresponse()
            value = json.load(response)["value"]
        if response.status != 200:
            raise DriverError(value["message"])
        return value

    def script(self, source, *arguments):
        return self.command("/execute/sync", {"script": source, "args": arguments})

    def go(self, address):
        self.command("/url", {"url": address})

    def on_element(self, selector, action, body):
        def attempt():
            (reference,) = self.command("/element", {"using": "css selector", "value": selector}).values()
            self.command(f"/element/{reference}/{action}", body)
        retry(attempt)

    def click(self, selector):
        self.on_element(selector, "click", {})

    def type(self, selector, text):
        """Replaces the text of a field."""
        self.on_element(selector, "value", {"text": f"{CONTROL}a{RELEASE}{text}"})

    def keys(self, text):
        """Presses keys wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")]
        self.command("/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def text(self, selector):
        """The text of all visible elements that match."""
        return self.script("return [...document.querySelectorAll(arguments[0])].filter(node => node.checkVisibility())"
                           ".map(node => node.textContent).join('\\n')", selector)

    def sees(self, selector, text):
        def check():
            found = self.text(selector)
            assert text in found, f"{selector} shows {found[:500]!r}, not {text!r}"
        retry(check)

    def emulate(self, scheme="light", is_phone=False):
        width, height = (390, 1100) if is_phone else (1280, 920)
        for name, parameters in (
            ("setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone}),
            ("setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
        ):
            self.command("/goog/cdp/execute", {"cmd": f"Emulation.{name}", "params": parameters})
        self.sees(":root.dark header" if scheme == "dark" else ":root:not(.dark) header", "Paddock")
        assert self.script("return document.documentElement.scrollWidth") <= width, "the page scrolls sideways"

    def screenshot(self, name):
        (self.folder / f"{name}.png").write_bytes(base64.b64decode(self.command("/screenshot")))

    def errors(self):
        """Exceptions and violations of the content security policy since the last call."""
        entries = self.command("/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and entry["source"] != "network"]
