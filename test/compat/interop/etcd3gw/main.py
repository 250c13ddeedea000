"""Tests the JSON gateway with etcd3gw. Usage: `python main.py ENDPOINTS` (comma-separated).

The cases are described in ../README.md.
"""

import queue
import sys

from cases import equal, run
from etcd3gw.client import Etcd3Client
from etcd3gw.watch import Watcher


class Gateway:
    def __init__(self, endpoints):
        self.clients = [
            Etcd3Client(host=host, port=int(port), timeout=60)
            for host, port in (endpoint.split(":") for endpoint in endpoints)
        ]
        self.client = self.clients[0]

    def keys(self):
        client = self.client
        equal(client.create("gw/key", "one"), True)
        equal(client.create("gw/key", "two"), False)
        equal(client.replace("gw/key", "one", "two"), True)
        equal(client.replace("gw/key", "one", "three"), False)
        equal(client.get("gw/key"), [b"two"])
        client.put(b"gw/\xff\x00", b"\x00\xfe")
        found = client.get_prefix("gw/")
        equal([(value, kv["key"]) for value, kv in found], [(b"two", b"gw/key"), (b"\x00\xfe", b"gw/\xff\x00")])
        newest = client.get("gw/", metadata=True, range_end="gw0", sort_order="descend", sort_target="mod", limit=1)
        equal(newest[0][0], b"\x00\xfe")
        equal(client.delete_prefix("gw/"), True)
        equal(client.delete("gw/key"), False)
        equal(client.get("gw/key"), [])

    def leases(self):
        lease = self.client.lease(30)
        self.client.put("gw/leased", "v", lease)
        equal(lease.keys(), [b"gw/leased"])
        equal(lease.refresh(), 30)
        assert 0 < lease.ttl() <= 30
        equal(lease.revoke(), True)
        equal(self.client.get("gw/leased"), [])
        equal(lease.ttl(), -1)

    def lock(self):
        held, wanted = (client.lock("gw", ttl=30) for client in self.clients[:2])
        equal(held.acquire(), True)
        equal(wanted.acquire(), False)
        equal((held.is_acquired(), wanted.is_acquired()), (True, False))
        equal(wanted.release(), False)
        equal(held.refresh(), 30)
        equal(held.release(), True)
        equal(wanted.acquire(), True)
        equal(wanted.release(), True)

    def watch(self):
        events, cancel = self.client.watch_prefix("gw/watched/")
        self.client.put("gw/watched/a", "v")
        self.clients[1].delete("gw/watched/a")
        self.clients[1].put("gw/watched/b", "last")
        seen = [next(events) for _ in range(3)]
        cancel()
        equal(
            [(event.get("type", "PUT"), event["kv"]["key"]) for event in seen],
            [("PUT", b"gw/watched/a"), ("DELETE", b"gw/watched/a"), ("PUT", b"gw/watched/b")],
        )

    def large_events(self):
        """etcd3gw parses each HTTP chunk as one message, and its watch ends silently if that fails."""
        received = queue.Queue()
        watcher = Watcher(self.client, "gw/large", received.put)
        for size in (1, 3_000, 49_000, 49_200, 70_000, 1_200_000, 1):
            self.client.put("gw/large", "v" * size)
            try:
                equal(len(received.get(timeout=30)["kv"]["value"]), size)
            except queue.Empty:
                raise AssertionError(f"no event for a value of {size} bytes") from None
        watcher.stop()

    def members(self):
        equal(len(self.client.members()), 3)
        assert self.client.status()["version"].startswith("3.")


gateway = Gateway(sys.argv[1].split(","))
run(
    {
        "keys and transactions": gateway.keys,
        "leases": gateway.leases,
        "lock": gateway.lock,
        "watch": gateway.watch,
        "watch with large events": gateway.large_events,
        "members": gateway.members,
    }
)
