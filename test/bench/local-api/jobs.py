"""Times jobs from Python through the local API of `quorate run`, or through Consul's agent. Prints medians in ms as JSON.

Usage: jobs.py quorate|consul WRITER_URL AGENT_URL LOAD_SECONDS

Each request has a new connection, as with urllib. A setting is written to a server, and read through the agent. Before they
are timed, the jobs run without pauses for LOAD_SECONDS.
"""

import json
import os
import queue
import statistics
import sys
import threading
import time
from base64 import b64decode, b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import Request, urlopen

ROUNDS = 60
system, writer_url, agent_url, load_seconds = sys.argv[1:]
name = f"job-{os.getpid()}"


def send(method, url, value=None):
    headers = {"Quorate-Token": os.environ.get("QUORATECTL_API_TOKEN", "")} if url.startswith(agent_url) else {}
    body = None if value is None else json.dumps(value).encode()
    return urlopen(Request(url, body, headers, method=method), timeout=60)


def call(method, url, value=None):
    with send(method, url, value) as response:
        return json.loads(response.read() or "null")


def median_ms(job):
    samples = []
    for number in range(1, ROUNDS + 1):
        time.sleep(0.005)
        started = time.perf_counter()
        job(number)
        samples.append(1000 * (time.perf_counter() - started))
    return statistics.median(samples)


class Quorate:
    def put(self, key, value):
        pair = {"key": b64encode(key.encode()).decode(), "value": b64encode(json.dumps(value).encode()).decode()}
        call("POST", f"{writer_url}/v3/kv/put", pair)

    def register(self, port):
        self.put(f"services/{name}/{port}", {"Addr": f"127.0.0.1:{port}"})

    def lock(self, _):
        with send("POST", f"{agent_url}/v1/lock/{name}") as held:
            call("DELETE", agent_url + held.headers["Location"])

    def instances(self):
        return call("GET", f"{agent_url}/v1/service/{name}")["instances"]

    def write_setting(self, value):
        self.put("config/value", value)

    def settings(self):
        version = ""
        while True:
            config = call("GET", f"{agent_url}/v1/config?after={version}")
            version = config["version"]
            yield int(config["values"]["value"])


class Consul:
    def __init__(self):
        self.session = call("PUT", f"{agent_url}/v1/session/create", {"TTL": "10m"})["ID"]

    def register(self, port):
        service = {"ID": str(port), "Service": name, "Port": port}
        call("PUT", f"{writer_url}/v1/catalog/register", {"Node": name, "Address": "127.0.0.1", "Service": service})

    def lock(self, _):
        for action in ("acquire", "release"):
            assert call("PUT", f"{agent_url}/v1/kv/{name}?{action}={self.session}")

    def instances(self):
        # The agent's cache answers this locally, as the resolver does.
        return call("GET", f"{agent_url}/v1/health/service/{name}?passing&cached")

    def write_setting(self, value):
        call("PUT", f"{writer_url}/v1/kv/config/value", value)

    def settings(self):
        index = 0
        while True:
            [entry] = call("GET", f"{agent_url}/v1/kv/config/value?index={index}")
            index = entry["ModifyIndex"]
            yield int(b64decode(entry["Value"]))


class Echo(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


store = Consul() if system == "consul" else Quorate()
servers = [ThreadingHTTPServer(("127.0.0.1", 0), Echo) for _ in range(10)]
for server in servers:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    store.register(server.server_port)
store.write_setting(0)
seen = queue.Queue()


def follow():
    for value in store.settings():
        seen.put(value)


def change(number):
    store.write_setting(number)
    while seen.get(timeout=60) != number:
        pass


def look_up(_):
    assert len(store.instances()) == len(servers)


threading.Thread(target=follow, daemon=True).start()
while seen.get(timeout=60) != 0:
    pass
load_end = time.monotonic() + float(load_seconds)
number = ROUNDS
while time.monotonic() < load_end:
    number += 1
    for job in (store.lock, look_up, change):
        job(number)
figures = {"lock": median_ms(store.lock), "lookup": median_ms(look_up), "setting": median_ms(change)}
figures["direct"] = median_ms(lambda _: call("GET", f"http://127.0.0.1:{servers[0].server_port}/"))
if system == "quorate":
    figures["call"] = median_ms(lambda _: call("GET", f"{agent_url}/v1/call/{name}/"))
print(json.dumps(figures))
