"""An archiver whose members answer the change feed slowly."""
import contextlib
import http.client
import http.server
import threading
import time
import types

import pytest
from testkit import HOST

from .harness import QUICKLY, SECONDS, Archiver, standalone

# Longer than the archiver's initial read timeout.
DELAY_SECONDS = 5


@contextlib.contextmanager
def slow_member(server):
    """A proxy that delays the pages of the change feed, but not the probes, which have a limit."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path.startswith("/v1/changes") and "limit=" not in self.path:
                time.sleep(DELAY_SECONDS)
            link = http.client.HTTPConnection(server.host, int(server.settings["paddock.archive.port"]), timeout=SECONDS)
            with contextlib.closing(link), contextlib.suppress(ConnectionError):
                link.request("GET", self.path, headers=dict(self.headers))
                while chunk := link.sock.recv(65536):
                    self.wfile.write(chunk)

    with http.server.ThreadingHTTPServer((HOST, 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield types.SimpleNamespace(host=HOST, settings={"paddock.archive.port": proxy.server_port})
        finally:
            proxy.shutdown()


@pytest.mark.slow
def test_a_timeline_starts_although_every_member_is_slow(tmp_path):
    server = standalone(tmp_path / "server")
    with slow_member(server) as first, slow_member(server) as second:
        archiver = Archiver(tmp_path, [first, second], tmp_path / "archive", *QUICKLY).start()
        archiver.wait_for_log("stored a base")
        archiver.kill()
    assert len(archiver.lines()) == 1
