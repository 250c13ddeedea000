// The data that rows read, in the form of each system, and the processes that serve it.
import assert from "node:assert/strict";
import { join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { launchNode } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { range, times } from "../lib/repeat.ts";
import { type Bench, uniqueName } from "./bench.ts";

export const value = "v".repeat(100);
/** Consul's limit, which is below etcd's. */
const maxTxnOps = 64;

/** Returns the body of a successful response. */
export async function request(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, init);
  const text = await response.text();
  assert(response.ok, `failed to request ${url}: ${response.status} ${text}`);
  return text;
}

const putToConsul = ({ access }: Bench, path: string, body: unknown): Promise<string> =>
  request(`${access.endpoint}/v1/${path}`, { method: "PUT", body: JSON.stringify(body) });

async function inBatches<T>(items: readonly T[], write: (batch: T[]) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < items.length; at += maxTxnOps) await write(items.slice(at, at + maxTxnOps));
}

/** Writes the keys `k0`, `k1` and so on under a new prefix, and returns it. */
export async function newKeys(bench: Bench, count: number, content = value): Promise<string> {
  const prefix = `${uniqueName("keys")}/`;
  const keys = range(count).map((index) => `${prefix}k${index}`);
  if (bench.access.kind === "consul") {
    const setOf = (Key: string) => ({ KV: { Verb: "set", Key, Value: btoa(content) } });
    await inBatches(keys, (batch) => putToConsul(bench, "txn", batch.map(setOf)));
    bench.defer(() => request(`${bench.access.endpoint}/v1/kv/${prefix}?recurse`, { method: "DELETE" }));
  } else {
    const putOf = (key: string) => bench.sdk.op.put(key, content);
    await inBatches(keys, (batch) =>
      bench.client
        .txn()
        .then(...batch.map(putOf))
        .commit(),
    );
  }
  return prefix;
}

/** Like {@link newKeys}, for rows that change nothing. */
export const keysOf = (bench: Bench, count: number): Promise<string> =>
  bench.fixture(`keys-${count}`, () => newKeys(bench, count));

export const zones = ["a", "b", "c"] as const;

/** Registers an instance for each element of `services`. No row connects to their addresses. */
async function register(bench: Bench, services: readonly string[]): Promise<void> {
  const hostOf = (index: number): string => `127.1.${index >> 8}.${index & 255}`;
  if (bench.access.kind === "consul") {
    const Node = uniqueName("node");
    await putToConsul(bench, "catalog/register", { Node, Address: "127.0.0.1" });
    bench.defer(() => putToConsul(bench, "catalog/deregister", { Node }));
    const operations = services.map((Service, index) => ({
      Service: { Verb: "set", Node, Service: { ID: `i${index}`, Service, Address: hostOf(index), Port: 8080 } },
    }));
    return inBatches(operations, (batch) => putToConsul(bench, "txn", batch));
  }
  const registry = new bench.sdk.Registry(await bench.connect());
  await inBatches(range(services.length), (batch) =>
    Promise.all(
      batch.map((i) => registry.register({ service: services[i]!, address: `${hostOf(i)}:8080`, zone: zones[i % 3]! })),
    ),
  );
}

/** Returns the name of a service with `count` instances. */
export const serviceOf = (bench: Bench, count: number): Promise<string> =>
  bench.fixture(`web-${count}`, async (name) => {
    await register(bench, Array(count).fill(name));
    return name;
  });

/** Returns the common start of the names of `count` services, which have three instances each. */
export const servicesOf = (bench: Bench, count: number): Promise<string> =>
  bench.fixture(`many-${count}-`, async (start) => {
    const names = range(3 * count).map((index) => `${start}${index % count}`);
    await register(bench, names);
    return start;
  });

/** Holds `count` locks, each with its own session, and returns the name of one. */
export const locksOf = (bench: Bench, count: number): Promise<string> =>
  bench.fixture(`locks-${count}`, async (name) => {
    const client = await bench.connect();
    await times(count, async (index) => {
      const session = await bench.sdk.openSession(client, { ttl: "10m" });
      return new bench.sdk.Mutex(client, `${name}/${index}`, { session }).acquire();
    });
    return `${name}/0`;
  });

/** Returns the name of a new queue with `count` items. */
export async function newQueue({ sdk, client }: Bench, count: number): Promise<string> {
  const name = uniqueName("queue");
  await new sdk.Queue(client, name).addAll(Array(count).fill(value));
  return name;
}

/** No text is part of another. */
export const failureOf = (index: number): string => `order-${index}-failed`;

/** Returns the name of a new queue with `count` dead letters, each of which has its own {@link failureOf}. */
export async function newDeadLetters(bench: Bench, count: number): Promise<string> {
  const queue = new bench.sdk.Queue(bench.client, await newQueue(bench, count));
  let failures = 0;
  await using _ = queue.consume((item) => item.deadLetter(failureOf(failures++)), { concurrency: 50 });
  await waitFor("every item has failed", async () => (await queue.inspect()).deadLetters === count, 120_000);
  return queue.name;
}

/** Like {@link newDeadLetters}, for rows that share the queue. */
export const deadLettersOf = (bench: Bench, count: number): Promise<string> =>
  bench.fixture(`dead-${count}`, () => newDeadLetters(bench, count));

export const settingsOf = (count: number, content: number): Record<string, number> =>
  Object.fromEntries(range(count).map((index) => [`k${index}`, content]));

/** Returns the name of a configuration whose release has `count` settings. */
export const releaseOf = ({ sdk, client }: Bench, count: number): Promise<string> => {
  const releases = new sdk.ConfigReleases(client, uniqueName("release"));
  return releases.publish(settingsOf(count, 0), { create: true }).then(() => releases.name);
};

export const programOf = ({ access }: Bench): string => join(access.directory!, "dist/bin/quorate.js");

async function startSidecar(bench: Bench, args: readonly string[], readyText: string): Promise<void> {
  const options = { env: { HOME: bench.workDir }, stopSignal: "SIGKILL" } as const;
  const child = launchNode([programOf(bench), ...args, `--endpoints=${bench.access.endpoint}`], options);
  bench.defer(() => child.stop());
  await child.waitForOutput(readyText);
}

/** Returns where Consul, or a registry server of Quorate with these flags, serves Consul's API and DNS. */
export const registryOf = (
  bench: Bench,
  flags: readonly string[] = ["--check-allow=none"],
): Promise<{ url: string; dnsPort: number }> =>
  bench.fixture(`registry ${flags}`, async () => {
    if (bench.access.kind === "consul") return { url: bench.access.endpoint, dnsPort: bench.access.dnsPort! };
    const [httpPort, dnsPort] = await freePorts(2);
    const addresses = [`--http-addr=127.0.0.1:${httpPort}`, `--dns-addr=127.0.0.1:${dnsPort}`];
    const features = ["--domain=consul", "--consul-kv-prefix=*", "--consul-register", ...flags];
    await startSidecar(bench, ["registry", "serve", ...addresses, ...features], "HTTP API listening");
    const url = `http://127.0.0.1:${httpPort}`;
    await waitFor("the registry server has loaded its list", async () => (await fetch(`${url}/ready`)).ok);
    return { url, dnsPort: dnsPort! };
  });

/** Returns the URL of the console's API. */
export const consoleOf = (bench: Bench): Promise<string> =>
  bench.fixture("console", async () => {
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    await startSidecar(bench, ["console", `--addr=${address}`], "Console listening");
    return `http://${address}/ui/api`;
  });
