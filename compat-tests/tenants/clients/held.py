"""kazoo with a backlog: see ../held_clients.py."""
import sys

from kazoo.client import KazooClient

address, path = sys.argv[1:]
client = KazooClient(address, timeout=6)
client.start()
client.add_listener(lambda _: print("lost", flush=True))
client.create(path, ephemeral=True)
for result in [client.exists_async(path) for _ in range(1000)]:
    result.wait()
    print("reply" if result.successful() else "lost", flush=True)
