// Stops a program with and without Quorate, and compares what it finished, what it printed and how it exited.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Election, Registry } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { isRefused } from "../../recipes/support.ts";
import { freePorts } from "../../support/free-ports.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";

/** `connect` alone; `connectService()` for locks and configuration; and with a name and `serve`. */
export const uses = ["connect", "service", "named"] as const;
export type Use = "none" | (typeof uses)[number];

/** What Quorate does in the background when the signal arrives; see probe.ts. */
export const backgrounds = ["nothing", "standby", "leader", "subscriptions", "consumer", "clone", "services"] as const;

export interface Trial {
  /** The arguments of Node.js. The program calls the global `probe`, and stops listening on `PORT` when it shuts down. */
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  readonly signal?: NodeJS.Signals;
  readonly background?: (typeof backgrounds)[number];
  /** Sends POSTs by name throughout the shutdown, with the default drain delay. */
  readonly hasLoad?: boolean;
}

export interface Cluster {
  readonly endpoint: string;
  readonly client: Client;
}

export const probeUrl = pathToFileURL(join(repositoryRoot, "dist/test/e2e/hosts/probe.js")).href;
const limitMs = 60_000;
let trialCount = 0;

/** Posts to `url` in several loops. The returned function stops them, and returns the failures. */
export function startLoad(client: Client, url: string, onSuccess?: () => void): () => Promise<string[]> {
  const fetch = new Registry(client).createFetch();
  const failures: string[] = [];
  let isStopped = false;
  const loops = Array.from({ length: 4 }, async () => {
    while (!isStopped && failures.length === 0) {
      try {
        const response = await fetch(url, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: "{}",
        });
        assert.equal(response.status, 200, await response.text());
        onSuccess?.();
      } catch (error) {
        failures.push(String(error));
      }
    }
  });
  return async () => {
    isStopped = true;
    await Promise.all(loops);
    await fetch.close();
    return failures;
  };
}

/** Sends the signal during a request or job, which finishes only after the program has stopped listening. */
export async function observe({ endpoint, client }: Cluster, trial: Trial, use: Use) {
  const { background = "nothing", signal = "SIGTERM" } = trial;
  const hasLoad = use === "named" && trial.hasLoad;
  const name = `app-${trialCount++}`;
  const [port] = (await freePorts(1)) as [number];
  // The peer is what the work in flight waits for, and the service's other instance.
  let held: ServerResponse | undefined;
  await using peer = createServer((request, response) =>
    request.url === "/hold" ? (held = response) : response.end(),
  );
  await once(peer.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(peer.address() as AddressInfo).port}`;
  await using _instance = await new Registry(client).register({ service: name, address });
  await using _leader = await new Election(client, `${name}/taken`).campaign("peer");
  const PROBE = JSON.stringify({ use, name, background, peer: address, drainDelay: hasLoad ? undefined : 0 });
  const env = { ...process.env, ...trial.env, PROBE, PORT: String(port), QUORATECTL_ENDPOINTS: endpoint };
  await using app = launchNode(["--import", probeUrl, ...trial.args], { env, stopSignal: "SIGKILL" });
  await app.waitForOutput("probe: started", limitMs);
  await waitFor("the program listens", async () => !(await isRefused(port)), limitMs);
  const response = fetch(`http://127.0.0.1:${port}/work`, { headers: { connection: "close" } })
    .then((response) => response.text())
    .catch(() => "cut off");
  await waitFor("the work is in flight", () => held !== undefined, limitMs);

  const stopLoad = hasLoad ? startLoad(client, `http://${name}/ping`) : async () => [];
  try {
    if (hasLoad) await app.waitForOutput("pinged", limitMs);
    const signaledMs = performance.now();
    app.signal(signal);
    await waitFor("the program stops listening", () => isRefused(port), limitMs);
    held!.end();
    await waitFor("the program exits", () => !app.isRunning, limitMs);
    const exitedMs = performance.now();
    const failedPosts = await stopLoad();
    // The TTL is ten minutes. A plain client handles no signals, so its locks wait for that.
    const isFree = async () => use === "connect" || (await client.kv.count({ prefix: `${name}/held/` })) === 0;
    await waitFor("its locks are free", isFree, 10_000);
    const times = { exitMs: Math.round(exitedMs - signaledMs), freeMs: Math.round(performance.now() - exitedMs) };
    const exit = await app.closed;
    const events = app.stdout.match(/(?<=^probe: ).*/gm)!;
    if (background === "consumer" && use !== "none") assert.match(app.stdout, /item finished/);
    const warnings = app.stderr.match(/Quorate\w+Warning: (?!the shutdown ended a pending call).*/g) ?? [];
    return { outcome: { response: await response, events, exit, failedPosts, warnings }, times };
  } catch (cause) {
    throw new Error(`failed to stop the program: ${cause}\n${app.output}`, { cause });
  } finally {
    await stopLoad();
  }
}

/** Observes the program without Quorate, and checks that it shuts down gracefully by itself. */
export async function observeBaseline(cluster: Cluster, trial: Trial) {
  const baseline = await observe(cluster, trial, "none");
  assert.deepEqual(baseline.outcome.events, ["started", "work finished", "cleanup finished"]);
  assert.match(baseline.outcome.response, /done/);
  return baseline;
}
