"""A kazoo client that keeps running through an operator's procedures, and holds a lock."""
from kazoo.client import KazooClient, KazooState
from kazoo.retry import KazooRetry
from testkit import wait_for

SECONDS = 60
# No procedure takes this long, so only the servers can end the session.
SESSION_SECONDS = 600


class LockHolder(KazooClient):
    def __init__(self, hosts: str) -> None:
        forever = KazooRetry(max_tries=-1, max_delay=0.2)
        patiently = KazooRetry(max_tries=-1, max_delay=0.2, deadline=SECONDS)
        super().__init__(hosts, timeout=SESSION_SECONDS, connection_retry=forever, command_retry=patiently)
        self.states: list[str] = []
        self.token = 0
        self.lock_node = ""
        self.add_listener(self.states.append)
        self.start(SECONDS)

    def take_lock(self, path: str) -> None:
        lock = self.Lock(path)
        assert lock.acquire(timeout=SECONDS)
        self.lock_node = f"{path}/{lock.node}"
        self.states.clear()

    def has_kept_session(self) -> bool:
        """Waits until the client has reconnected by itself, and checks that it has its lock exactly if its session continues."""
        wait_for(lambda: self.connected, "a connection of the lock holder", SECONDS)
        self.retry(lambda: self.sync_async("/").get(timeout=SECONDS))
        has_lock = bool(self.retry(self.exists, self.lock_node))
        assert has_lock == (KazooState.LOST not in self.states), f"the lock holder is wrong about its lock after the states {self.states}"
        return has_lock

    def note_token(self, zxid: int) -> None:
        assert zxid > self.token, f"a fencing token went backward, from {self.token:#x} to {zxid:#x}"
        self.token = zxid

    def end(self) -> None:
        self.stop()
        self.close()
