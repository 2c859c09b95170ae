"""Attempts with kazoo; foreign.py describes input and output."""
import sys

from kazoo.client import KazooClient


def attempt(address, ca, store=None):
    tls = {"use_ssl": True, "ca": ca, "certfile": store, "keyfile": store, "check_hostname": True}
    client = KazooClient(address, timeout=120, connection_retry={"max_tries": 1, "delay": 0}, **tls)
    try:
        live = client.start_async()
        # kazoo has no public sign that it has given up.
        while not live.wait(0.01):
            if not client._connection._connection_routine.is_alive():
                return "refused"
        return "served" if "zookeeper" in client.get_children("/") else "wrong"
    finally:
        client.stop()
        client.close()


for line in sys.stdin:
    print(attempt(*line.rstrip("\n").split("\t")))
