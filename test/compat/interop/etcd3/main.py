"""Tests a cluster with the Python gRPC client etcd3. Usage: `python main.py ENDPOINTS` (comma-separated).

The cases are described in ../README.md.
"""

import io
import sys

import etcd3
from cases import equal, run


class Grpc:
    def __init__(self, endpoints):
        self.clients = [
            etcd3.client(host=host, port=int(port), timeout=60)
            for host, port in (endpoint.split(":") for endpoint in endpoints)
        ]
        self.client = self.clients[0]

    def keys(self):
        client = self.client
        equal(client.put_if_not_exists("py/key", "one"), True)
        equal(client.put_if_not_exists("py/key", "two"), False)
        equal(client.replace("py/key", "one", "two"), True)
        in_order = [client.transactions.value("py/key") == "two", client.transactions.version("py/key") > 1]
        succeeded, answers = client.transaction(
            compare=in_order,
            success=[client.transactions.get("py/key"), client.transactions.put("py/other", "v")],
            failure=[],
        )
        equal(succeeded, True)
        equal(answers[0][0][0], b"two")
        equal([value for value, _ in client.get_prefix("py/", sort_order="descend")], [b"v", b"two"])
        equal(client.delete_prefix("py/").deleted, 2)

    def leases(self):
        lease = self.client.lease(30)
        self.client.put("py/leased", "v", lease)
        equal(list(lease.keys), [b"py/leased"])
        equal(lease.granted_ttl, 30)
        equal([answer.TTL for answer in lease.refresh()], [30])
        lease.revoke()
        equal(self.client.get("py/leased"), (None, None))

    def lock(self):
        held, wanted = (client.lock("py", ttl=30) for client in self.clients[:2])
        equal(held.acquire(), True)
        equal(wanted.acquire(timeout=0.2), False)
        equal(held.release(), True)
        equal(wanted.acquire(timeout=60), True)
        equal((held.is_acquired(), wanted.is_acquired()), (False, True))
        equal(wanted.release(), True)

    def watch(self):
        events, cancel = self.client.watch_prefix("py/watched/", prev_kv=True)
        self.clients[1].put("py/watched/a", "1")
        self.clients[1].delete("py/watched/a")
        seen = [next(events), next(events)]
        cancel()
        equal([type(event).__name__ for event in seen], ["PutEvent", "DeleteEvent"])
        equal(seen[1].prev_value, b"1")

    def maintenance(self):
        equal(len(list(self.client.members)), 3)
        equal(list(self.client.list_alarms()), [])
        assert self.client.status().leader is not None
        saved = io.BytesIO()
        self.client.snapshot(saved)
        assert len(saved.getvalue()) > 4096


client = Grpc(sys.argv[1].split(","))
run(
    {
        "keys and transactions": client.keys,
        "leases": client.leases,
        "lock": client.lock,
        "watch": client.watch,
        "maintenance": client.maintenance,
    }
)
