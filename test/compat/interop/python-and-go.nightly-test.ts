// Runs the programs of docs/guide/python-and-go.md as they are printed, beside a Node.js application on a secure cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ConfigReleases, Mutex, Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { blockWith } from "../../e2e/guide/js-examples.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, mustRun } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";
import { SecureCluster } from "../../support/secure-cluster.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../../tools/cli/run-program.ts";

const block = (part: string): string => blockWith("python-and-go.md", part);
const timeoutMs = 120_000;

const files = {
  "quorate.py": block("# quorate.py"),
  "report.py": block("# report.py"),
  "app.py": block("# app.py"),
  "tool.sh": block("curl -fsSN"),
  "api.go": block("func api("),
  "lock.go": block("func withLock("),
};

/** Starts a cluster with the guide's application, and the service `billing`. */
async function startScene(t: TestContext, size: number, billing: RequestListener, moreFlags = "") {
  const cluster = new SecureCluster();
  const cwd = tempDir(t);
  await using stack = new AsyncDisposableStack();
  stack.use(cluster);
  await cluster.start(size, []);
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const pkiDir = join(cluster.dir, "m1", "pki");
  const env = { ...cleanEnvironment(), ...longTimeouts };
  const create = (block("app create").trim() + moreFlags).split(" ").slice(1);
  await mustRun(process.execPath, [quorateProgram, ...create], {
    cwd,
    env: { ...env, QUORATECTL_PKI_DIR: pkiDir },
    timeoutMs,
  });
  const root = leafFileOf(pkiDir, "root");
  const tls = { caFile: caFileOf(pkiDir, "client"), certFile: root, keyFile: root };
  const client = stack.use(
    await connect({ endpoints: cluster.endpoints, tls, namespace: "staging/", session: { ttl: "1m" } }),
  );
  const server = createServer(billing).listen(0, "127.0.0.1");
  stack.defer(() => server.close().closeAllConnections());
  await once(server, "listening");
  await new Registry(client).register({
    service: "billing",
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
  });
  const owned = stack.move();
  t.after(() => owned.disposeAsync());
  const context = join(cwd, "staging-reports.context.json");
  const run = (...args: string[]) =>
    owned.use(launchNode([quorateProgram, "run", ...args], { cwd, env: { ...env, QUORATECTL_CONTEXT: context } }));
  return { cluster, client, cwd, run };
}

test("each program of the guide has at most 25 lines", () => {
  for (const [name, text] of Object.entries(files)) assert(text.trimEnd().split("\n").length <= 25, name);
});

test("the guide's programs lock, call a service and reject a canary", requires("python3", "curl"), async (t) => {
  const { client, run } = await startScene(t, 1, ({ url }, response) => response.end(`3 ${url}`));
  const tool = run("--", "bash", "tool.sh");
  assert.deepEqual([await tool.waitForExit(timeoutMs), tool.stdout], [[0, null], "3 /invoices{}\n"]);

  const releases = new ConfigReleases(client, "releases/reports");
  await releases.publish({ level: "info" });
  const mutex = new Mutex(client, "locks/report");
  const held = await mutex.acquire();
  const report = run("--", "python3", "report.py");
  await waitFor("the program waits for the lock", async () => (await mutex.inspect()).waiters.length === 1, timeoutMs);
  await held.release();
  assert.deepEqual(await report.waitForExit(timeoutMs), [0, null]);
  assert.match(report.stdout, /^report \d+ has 3 \/invoices\n/);

  const app = run(
    "--name=reports",
    "--address=10.0.0.7:8080",
    "--config=releases/reports",
    "--start-period=5m",
    "--",
    "python3",
    "-u",
    "app.py",
  );
  await app.waitForOutput("level is info\n", timeoutMs);
  await waitFor("the instance has reported", async () => (await releases.status()).instances.length === 1, timeoutMs);
  const rollout = await releases.publish({ level: "loud" }, { canary: { percent: 100 }, wait: true });
  assert.match(`${rollout.state}: ${rollout.reason}`, /^rolledBack: .*level must be debug or info/);
  await releases.publish({ level: "debug" }, { wait: true });
  await app.waitForOutput("level is debug\n", timeoutMs);
});

/** Its threads, and those of a forked worker, increment the counter. */
const pythonServer = `
import os, sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from quorate import api, lock

def increment():
    while True:
        try:
            with lock("locks/report") as token:
                path = f"/v1/call/billing/?token={token}&pid={os.getpid()}&parent={os.getppid()}&language=python"
                with api("GET", path) as response:
                    value = int(response.read())
                api("PUT", f"{path}&value={value + 1}").close()
        except OSError as error:
            print(repr(error), file=sys.stderr)
        threading.Event().wait(0.1)

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass

is_server = os.fork() != 0
for _ in range(2):
    threading.Thread(target=increment).start()
if is_server:
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
`;

/** Increments the counter, and prints the status of a GET of the Python servers every 20 ms. */
const goProgram = `package main

import ("context"; "fmt"; "io"; "log"; "strconv"; "time")

func call(method, path string) (string, error) {
	response, err := api(context.Background(), method, "/v1/call/"+path)
	if err != nil { return "", err }
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func increment(token string) error {
	path := "billing/?language=go&token=" + token
	text, err := call("GET", path)
	if err != nil { return err }
	value, err := strconv.Atoi(text)
	if err == nil { _, err = call("PUT", fmt.Sprint(path, "&value=", value+1)) }
	return err
}

func main() {
	go func() {
		for range time.Tick(20 * time.Millisecond) {
			_, err := call("GET", "reports/")
			fmt.Println("GET", err)
		}
	}()
	for range time.Tick(100 * time.Millisecond) {
		if err := withLock("locks/report", increment); err != nil { log.Print(err) }
	}
}
`;

/** A counter that is read and then written under a fencing token. */
class FencedCounter {
  value = 0;
  /** The requests of a holder that arrived after those of a later one. */
  readonly overlaps: string[] = [];
  /** The language of each holder that has written, by its token. */
  readonly writers = new Map<number, string>();
  /** Called once, while a Python holder is between its read and its write. */
  onPythonRead: ((query: URLSearchParams) => void) | undefined;
  #token = 0;

  handle(query: URLSearchParams): number {
    const [token, language] = [Number(query.get("token")), query.get("language")!];
    if (token < this.#token) return -this.overlaps.push(`${query}`);
    this.#token = token;
    if (query.has("value")) {
      this.value = Number(query.get("value"));
      this.writers.set(token, language);
    } else if (language === "python") this.onPythonRead?.(query);
    return this.value;
  }

  async untilAllWrite(): Promise<void> {
    const before = this.writers.size;
    await waitFor("each language has written", () => new Set(this.writers.values().drop(before)).size === 3, timeoutMs);
  }

  async whilePythonHolds(act: (pid: number, parent: number) => boolean): Promise<void> {
    this.onPythonRead = (query) => {
      if (act(Number(query.get("pid")), Number(query.get("parent")))) this.onPythonRead = undefined;
    };
    await waitFor("a Python program holds the lock", () => this.onPythonRead === undefined, timeoutMs);
  }
}

test("three languages share a lock and a service through faults and a deploy", requires("python3", "go"), async (t) => {
  const counter = new FencedCounter();
  const billing: RequestListener = ({ url }, response) =>
    response.end(`${counter.handle(new URLSearchParams(url!.slice(2)))}`);
  const { cluster, client, cwd, run } = await startScene(t, 3, billing, " --calls reports");
  writeFileSync(join(cwd, "server.py"), pythonServer);
  writeFileSync(join(cwd, "main.go"), goProgram);
  await mustRun("go", ["build", "-o", "caller", "main.go", "api.go", "lock.go"], { cwd, timeoutMs: 600_000 });
  async function startPython() {
    const [port] = await freePorts(1);
    const address = `127.0.0.1:${port}`;
    const flags = [
      `--address=${address}`,
      `--check-http=http://${address}/`,
      "--check-interval=1s",
      "--check-timeout=30s",
    ];
    const instance = run("--name=reports", ...flags, "--", "python3", "server.py", `${port}`);
    await instance.waitForOutput("is registered", timeoutMs);
    return instance;
  }
  const instances = [await startPython(), await startPython()];
  const go = run("--", "./caller");
  const end = new AbortController();
  t.after(() => end.abort());
  const increment = async ({ token }: { token: bigint }): Promise<void> => {
    const query = `language=node&token=${token}`;
    const value = counter.handle(new URLSearchParams(query));
    await client.kv.get("a");
    counter.handle(new URLSearchParams(`${query}&value=${value + 1}`));
  };
  const node = (async () => {
    while (!end.signal.aborted)
      await new Mutex(client, "locks/report").runExclusive(increment).catch((error) => t.diagnostic(`${error}`));
  })();
  await counter.untilAllWrite();

  for (const [index, old] of instances.entries()) {
    instances[index] = await startPython();
    await old.stop();
  }
  await counter.untilAllWrite();
  assert.deepEqual(new Set(go.stdout.split("\n").slice(0, -1)), new Set(["GET <nil>"]));

  const { leaderId } = await client.maintenance.status();
  const { clientUrls } = (await client.cluster.list()).members.find(({ id }) => id === leaderId)!;
  await cluster.members[cluster.endpoints.indexOf(clientUrls[0]!)]!.kill();
  await counter.untilAllWrite();

  // The pause outlasts the TTL, and the lock stays held.
  await counter.whilePythonHolds((pid) => {
    setTimeout(() => process.kill(pid, "SIGCONT"), 18_000);
    return process.kill(pid, "SIGSTOP");
  });
  await counter.untilAllWrite();

  await counter.whilePythonHolds(
    (_, parent) => instances.some(({ pid }) => pid === parent) && process.kill(parent, "SIGKILL"),
  );
  await counter.untilAllWrite();
  end.abort();
  await node;
  assert.deepEqual(counter.overlaps, []);
  assert.equal(counter.value, counter.writers.size);
});
