"""Clients that connect at the moment when leadership moves."""
import concurrent.futures
import threading
import time

import pytest
from testkit import wait_for, zk

from . import rig

TRANSFERS = 60
SESSION_MS = 40_000
# A server closes a handshake that has waited a second for a leader. An earlier close cannot be blamed on a busy machine.
HELD_SECONDS = 0.9

pytestmark = pytest.mark.usefixtures("patient")


def connect_repeatedly(server, resumes, attempts, is_over):
    """Appends each handshake's error to `attempts`, or None if the handshake succeeded."""
    session = None
    while not is_over.wait(0.002):
        try:
            client = zk.Client(server.host, server.port, SESSION_MS, *([session] if session else []))
        except (OSError, zk.Closed) as error:
            attempts.append(f"{server.address}, {'resumed' if session else 'new'} session: {error!r}")
            continue
        session = client.session if resumes else None
        client.abandon()
        attempts.append(None)


def await_handshakes(histories):
    """Waits until every client has finished the handshake that it may have in progress."""
    counts = [(attempts, len(attempts)) for attempts in histories]
    wait_for(lambda: all(len(attempts) > count for attempts, count in counts), "another handshake of each client")


def test_a_leadership_transfer_fails_no_handshake(tmp_path):
    ensemble = rig.new_ensemble(tmp_path).start()
    clients = [(server, resumes, []) for server in ensemble.servers.values() for resumes in (False, True)]
    histories = [attempts for _, _, attempts in clients]
    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        threads = [pool.submit(connect_repeatedly, *client, is_over) for client in clients]
        try:
            for number in range(TRANSFERS):
                began = time.monotonic()
                rig.transfer(ensemble, number % 3 + 1)
                await_handshakes(histories)
                failures = [error for attempts in histories for error in attempts if error]
                if failures and time.monotonic() - began > HELD_SECONDS:
                    raise rig.TooSlow(f"a transfer took longer than handshakes are held: {failures[:5]}")
                assert not failures, f"transfer {number}: {failures[:5]}"
        finally:
            is_over.set()
            for thread in threads:
                thread.result()
