"""The application: every worker follows a shared configuration, and one elected worker is active."""
import threading

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException


class Worker:
    def __init__(self, connect: str) -> None:
        self.config: bytes | None = None
        self._disconnected = threading.Event()
        self._closed = threading.Event()
        self.client = KazooClient(connect, timeout=30)
        self.client.add_listener(self._on_state)
        self.client.start()
        self.client.DataWatch("/config", self._on_config)
        self._lock = self.client.Lock("/election")
        threading.Thread(target=self._campaign, daemon=True).start()

    def is_active(self) -> bool:
        return self._lock.is_acquired and not self._disconnected.is_set()

    def close(self) -> None:
        self._closed.set()
        self.client.stop()
        self.client.close()

    def _on_config(self, data: bytes | None, _stat: object) -> None:
        self.config = data

    def _on_state(self, state: str) -> None:
        # A disconnected worker must step down, because its session can expire without its knowledge.
        if state != KazooState.CONNECTED:
            self._disconnected.set()

    def _campaign(self) -> None:
        while not self._closed.is_set():
            try:
                self._lock.release()
                self._disconnected.clear()
                self._lock.acquire()
                self._disconnected.wait()
            except KazooException:
                self._closed.wait(0.1)
