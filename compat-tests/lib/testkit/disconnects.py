"""Distinguishes a connection that an election or a restart ended from one that a serving server closed without a reason.

A test may repeat an operation after the first kind, because a busy machine can cause an election. Repeating it after the second kind would
hide a session that the server has wrongly closed.
"""
import contextlib
from collections.abc import Iterator

from . import Server, wait_for, zk

# Paddock and ZooKeeper log the first text when an election begins. Paddock logs the second when it loses its quorum before that.
# Only ZooKeeper logs the third: it sometimes closes the connection of an expired session without sending the response that says so.
REASONS = (b"LOOKING", b"no quorum renews the lease", b"ZooKeeperServer: Invalid session")
# A server closes its connections before it logs the reason.
LOG_DELAY_SECONDS = 5


@contextlib.contextmanager
def explained(server: Server) -> Iterator[None]:
    """Turns a closed connection into an AssertionError if `server` served without interruption during the block."""
    process = server.process
    offset = server.log_path.stat().st_size
    was_serving = server.serves()

    def was_interrupted() -> bool:
        if not was_serving or server.process is not process or not server.serves():
            return True
        logged = server.log_path.read_bytes()[offset:]
        return any(reason in logged for reason in REASONS)

    try:
        yield
    except (ConnectionError, zk.Closed) as error:
        try:
            wait_for(was_interrupted, "a reason", LOG_DELAY_SECONDS)
        except AssertionError:
            raise AssertionError(f"{server.address} closed a connection without an election or a restart\n{server.log_tail()}") from error
        raise
