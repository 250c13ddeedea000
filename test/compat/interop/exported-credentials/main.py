# Uses etcd3gw with the files of `quorate cert export`: registers, finds a service, takes a lock and follows a setting.
import json, os, sys, threading, time
from base64 import b64decode, b64encode
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

import etcd3gw
from etcd3gw.exceptions import Etcd3Exception, WatchTimedOut

NAMESPACE = os.environ.get("QUORATECTL_NAMESPACE", "")


def connect(timeout):
    url = urlsplit(os.environ["ETCDCTL_ENDPOINTS"].split(",")[0])
    client = etcd3gw.client(
        url.hostname, url.port, protocol=url.scheme, api_path="/v3/", timeout=timeout,
        ca_cert=os.environ["ETCDCTL_CACERT"],
        cert_cert=os.environ["ETCDCTL_CERT"], cert_key=os.environ["ETCDCTL_KEY"],
    )
    client.session.trust_env = False  # REQUESTS_CA_BUNDLE would replace the CA.
    return client


def call(path, **request):
    client = connect(timeout=60)
    return client.post(client.get_url(path), json=request)


def encode(key):
    return b64encode(key.encode()).decode()


def keep_alive(lease, renewed, ended):
    # Give up early enough to exit before the lease expires.
    while not ended.wait(2) and time.monotonic() - renewed < 20:
        sent = time.monotonic()
        try:
            if lease.refresh() <= 0:
                break
            renewed = sent
        except (Etcd3Exception, KeyError, OSError) as error:
            print("failed to renew the lease:", repr(error), file=sys.stderr)
    if not ended.is_set():
        print("lost the lease", file=sys.stderr)
        os._exit(1)


def grant(ended):
    started = time.monotonic()
    lease = connect(timeout=3).lease(ttl=30)
    threading.Thread(target=keep_alive, args=(lease, started, ended), daemon=True).start()
    return lease


@contextmanager
def lock(name):
    # Callers that shared a lease would hold the lock together.
    ended = threading.Event()
    lease = grant(ended)
    try:
        yield call("lock/lock", name=encode(NAMESPACE + name), lease=lease.id)
    finally:
        ended.set()
        lease.revoke()


etcd = connect(timeout=60)

# Register.
address = "10.0.0.7:8080"
instance = json.dumps({"Op": 0, "Addr": address, "Metadata": None})
etcd.put(f"{NAMESPACE}services/reports/{address}", instance, grant(threading.Event()))

# Find a service.
for value, item in etcd.get_prefix(f"{NAMESPACE}services/billing/"):
    if b"/.registry/" not in item["key"]:
        print("billing is at", json.loads(value)["Addr"])

# Take a lock. The call waits for at most 60 s.
with lock("locks/report"):
    print("holding the lock")

# Follow a setting.
key, level = f"{NAMESPACE}config/reports/level", None
while True:
    response = call("kv/range", key=encode(key))
    value = b64decode(response.get("kvs", [{}])[0].get("value", "")).decode()
    if value != level:
        level = value
        print("level is", level)
    with suppress(WatchTimedOut):
        etcd.watch_once(key, timeout=30, start_revision=int(response["header"]["revision"]) + 1)
