// A client process of the fetch benchmark. It takes a Job as JSON. Each message makes it send requests for that many
// milliseconds, and it replies with its Usage.
import { Agent } from "node:http";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Quorate from "../../../recipes/everything.ts";
import { sendWithAgent, sendWithFetch, type Workload } from "./requests.ts";

export interface Job extends Workload {
  readonly kind: "fetch" | "httpAgent";
  readonly isByName: boolean;
  readonly concurrency: number;
  readonly checkout: string;
  readonly endpoint: string;
  readonly ports: readonly number[];
}

/** Totals since the start, so that they include the timers and the garbage collection that requests leave behind. */
export interface Usage {
  readonly cpuMicros: number;
  readonly requests: number;
}

const job = JSON.parse(process.argv[2]!) as Job;

async function sendingByName(): Promise<() => Promise<unknown>> {
  const entry = pathToFileURL(resolve(job.checkout, "dist/quorate-client/index.js"));
  const { connect, Registry } = (await import(entry.href)) as typeof Quorate;
  const registry = new Registry(await connect({ endpoints: job.endpoint, connectTimeout: "60s" }));
  const send =
    job.kind === "fetch" ? sendWithFetch(registry.createFetch()) : sendWithAgent(registry.createConnector().httpAgent);
  return () => send("http://billing", job);
}

function sendingToAddresses(): () => Promise<unknown> {
  // These are the options of `http.globalAgent`, which a connector also has.
  const send =
    job.kind === "fetch" ? sendWithFetch(fetch) : sendWithAgent(new Agent({ keepAlive: true, timeout: 5000 }));
  let turn = 0;
  return () => send(`http://127.0.0.1:${job.ports[turn++ % job.ports.length]}`, job);
}

const sendOne = job.isByName ? await sendingByName() : sendingToAddresses();
let requests = 0;

async function sendUntil(endMs: number): Promise<void> {
  do {
    const { id } = (await sendOne()) as { readonly id?: number };
    if (id !== 42) throw new Error(`unexpected response: id ${id}`);
    requests += 1;
  } while (performance.now() < endMs);
}

process.on("message", async (durationMs: number) => {
  const endMs = performance.now() + durationMs;
  await Promise.all(Array.from({ length: job.concurrency }, () => sendUntil(endMs)));
  const { user, system } = process.cpuUsage();
  process.send!({ cpuMicros: user + system, requests } satisfies Usage);
});
console.log("ready");
