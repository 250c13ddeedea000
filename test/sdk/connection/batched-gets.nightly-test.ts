// Generated bursts of reads must have the same results and errors on etcd, whether or not their gets share txns.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { describe, test } from "node:test";
import { type Client, type ClientOptions, connect, type QuorateError } from "../../../sdk/index.ts";
import { fc } from "../../support/fast-check.ts";
import { freePorts } from "../../support/free-ports.ts";
import { iterations } from "../../support/iterations.ts";
import { launch } from "../../support/process.ts";
import { programPath, requires } from "../../support/requirements.ts";
import { etcdTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { fastArgs, lenientLiveness } from "../harness.ts";

const values = { "a/1": "one", "a/2": "", "a/medium": "m".repeat(30_000), "a/large": "l".repeat(70_000), b: "secret" };
const reads = {
  get: ({ kv }: Client, key: string) => kv.get(key),
  list: ({ kv }: Client, key: string) => kv.list(key),
  keys: ({ kv }: Client, key: string) => kv.keys(key),
  count: ({ kv }: Client, key: string) => kv.count(key),
  prefix: ({ kv }: Client, key: string) => kv.keys({ prefix: key }),
  serializable: ({ kv }: Client, key: string) => kv.get(key, { serializable: true }),
  past: ({ kv }: Client, key: string) => kv.get(key, { revision: 2n }),
  future: ({ kv }: Client, key: string) => kv.get(key, { revision: 1_000_000n }),
  aborted({ kv }: Client, key: string) {
    const controller = new AbortController();
    queueMicrotask(() => controller.abort());
    return kv.get(key, { signal: controller.signal });
  },
};
// A burst draws from a subset of the keys, so that some bursts have no key that fails a txn.
const bursts = fc.subarray([...Object.keys(values), "a/missing"], { minLength: 1 }).chain((keys) => {
  const kind = fc.constantFrom(...(Object.keys(reads) as (keyof typeof reads)[]));
  return fc.array(fc.tuple(kind, fc.constantFrom(...keys)), { minLength: 20, maxLength: 90, size: "max" });
});

const open = (endpoints: string, options: Partial<ClientOptions> = {}): Promise<Client> =>
  connect({ endpoints, ...lenientLiveness, requestTimeout: "60s", followMembership: false, ...options });

async function startFilled(...args: string[]): Promise<ServerUnderTest> {
  const server = await etcdTarget().start({ args: [...fastArgs, ...args] });
  await using client = await open(server.endpoint);
  for (const [key, value] of Object.entries(values)) await client.kv.put(key, value);
  await client.kv.put("ns/a/1", "in the namespace");
  return server;
}

async function countTxns({ endpoint }: ServerUnderTest): Promise<number> {
  const metrics = await (await fetch(`${endpoint}/metrics`)).text();
  return Number(/^grpc_server_started_total\{grpc_method="Txn".* (\d+)$/m.exec(metrics)?.[1] ?? 0);
}

/** Returns the error codes that occurred, other than those that the reads ask for. */
async function compare(server: ServerUnderTest, options: Partial<ClientOptions> = {}): Promise<string[]> {
  const codes = new Set<string>();
  const describeError = ({ name, code, message, outcome }: QuorateError) => {
    codes.add(code);
    return { name, code, message, outcome };
  };
  const txnsBefore = await countTxns(server);
  await using unbatched = await open(server.endpoint, { ...options, pipeline: false });
  const property = fc.property(bursts, async (burst) => {
    // A new client, because a rejected txn pauses batching.
    await using batched = await open(server.endpoint, options);
    const run = (client: Client) =>
      Promise.all(burst.map(([kind, key]) => reads[kind](client, key).catch(describeError)));
    assert.deepEqual(await run(batched), await run(unbatched));
  });
  await fc.assert(property, { numRuns: iterations(8, 200) });
  assert((await countTxns(server)) > txnsBefore, "no gets were batched");
  return [...codes].filter((code) => code !== "ABORTED" && code !== "FUTURE_REVISION");
}

describe("batched gets on etcd", requires("etcd"), () => {
  test("with and without a namespace, and against the receive limit", async () => {
    await using server = await startFilled();
    assert.deepEqual(await compare(server), []);
    assert.deepEqual(await compare(server, { namespace: "ns/" }), []);
    assert.deepEqual(await compare(server, { maxReceiveBytes: 50_000 }), ["RESOURCE_EXHAUSTED"]);
  });

  test("with a small --max-txn-ops", async () => {
    await using server = await startFilled("--max-txn-ops=3");
    assert.deepEqual(await compare(server), []);
  });

  test("with a denied key", async () => {
    await using server = await startFilled("--bcrypt-cost=4");
    await using admin = await open(server.endpoint);
    for (const name of ["root", "reader"]) {
      await admin.auth.roles.add(name);
      await admin.auth.users.add(name, "password");
      await admin.auth.users.grantRole(name, name);
    }
    await admin.auth.roles.grantPermission("reader", "read", { prefix: "a/" });
    await admin.auth.enable();
    const credentials = { username: "reader", password: "password" };
    assert.deepEqual(await compare(server, { credentials }), ["PERMISSION_DENIED"]);
  });

  test("during a NOSPACE alarm", async () => {
    await using server = await startFilled("--quota-backend-bytes=1000000");
    await using client = await open(server.endpoint);
    await assert.rejects(client.kv.put("full", "f".repeat(1_000_000)), { code: "NO_SPACE" });
    assert.equal((await client.maintenance.alarms()).alarms.length, 1);
    assert.deepEqual(await compare(server), []);
  });

  test("through etcd's gRPC proxy", async (t) => {
    await using server = await startFilled();
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = [`--endpoints=${server.endpoint}`, `--listen-addr=${address}`, `--data-dir=${tempDir(t)}`];
    // The proxy of etcd 3.5 and 3.6 exits unless it can reach itself at this URL.
    flags.push(`--advertise-client-url=${address}`);
    await using proxy = launch(programPath("etcd"), ["grpc-proxy", "start", ...flags]);
    await proxy.waitForOutput("started gRPC proxy");
    assert.deepEqual(await compare(server, { endpoints: `http://${address}` }), []);
  });

  test("each get keeps its timeout, signal, diagnostics and async context", async (t) => {
    await using server = await startFilled();
    await using client = await open(server.endpoint);
    const storage = new AsyncLocalStorage<number>();
    const events: string[] = [];
    const onCall = (event: unknown): void => {
      const { method, attempts, error } = event as { method: string; attempts: number; error?: QuorateError };
      if (storage.getStore() !== undefined) events[storage.getStore()!] = `${method} ${attempts} ${error?.code}`;
    };
    subscribe("quorate:call", onCall);
    t.after(() => unsubscribe("quorate:call", onCall));
    await server.pause();
    const controller = new AbortController();
    const gets = [{}, { timeout: 500 }, { signal: controller.signal }, {}, {}].map((options, index) =>
      storage.run(index, () => client.kv.get("a/1", options)),
    );
    await assert.rejects(gets[1]!, { code: "TIMEOUT" });
    controller.abort();
    await assert.rejects(gets[2]!, { code: "ABORTED" });
    server.resume();
    for (const index of [0, 3, 4]) assert.equal((await gets[index])?.value, "one");
    const codes = [undefined, "TIMEOUT", "ABORTED", undefined, undefined];
    assert.deepEqual(
      events,
      codes.map((code) => `/etcdserverpb.KV/Range 1 ${code}`),
    );
    assert.equal(await countTxns(server), 1);
  });

  test("middleware and pipeline: false turn batching off", async () => {
    await using server = await startFilled();
    const middleware: ClientOptions["middleware"] = [(call, options) => call.next(call.request, options)];
    for (const options of [{ middleware }, { pipeline: false }]) {
      await using client = await open(server.endpoint, options);
      await Promise.all(Object.keys(values).map((key) => client.kv.get(key)));
    }
    assert.equal(await countTxns(server), 0);
  });
});
