// A member with a budget of 256 MiB and a gRPC proxy in front of it, and the invariants that no abuse may break.
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { ClientError, Metadata, Status } from "nice-grpc";
import { budgetBytes, credentials, enableAuth } from "../../server/limits/limited-member.ts";
import { field, RawGrpc } from "../../server/limits/raw-grpc.ts";
import { logIn, rangeOf, rangePath } from "../../server/limits/slow-loads.ts";
import { grpcMessage } from "../../server/transport/support/wire.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { isAlive, launchNode, type TestProcess } from "../../support/process.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { onlyRequest, openWire, type Wire } from "../../support/wire.ts";
import { cleanEnvironment } from "../../tools/cli/run-program.ts";
import { type Feature, keys, leaseId } from "./calls.ts";
import type { AbusiveClient, Path } from "./paths.ts";

export const largeValueBytes = 1_200_000;
const largeValueCount = 8;
/** Far above what a client needs, and far below the two minutes after which a stalled response is dropped anyway. */
export const starvedMs = 45_000;

/** The pools that are empty while there are no calls. */
const callPools = [
  ...["large_responses", "small_responses", "deferred_input", "socket_buffers", "receive_buffers", "requests"],
  ...["watch_events", "watch_replays", "watchers"],
];
/** The proxy keeps its pipeline to the member open, which takes this much of the pool for streams at most. */
const pipelineBytes = 4096;

/** Returns a function that sums the samples whose name and labels start with a prefix. */
async function scrape(url: string): Promise<(prefix: string) => number> {
  const lines = (await (await fetch(url)).text()).split("\n").filter((line) => !line.includes("quoratepb.Pipeline"));
  return (prefix) => {
    const samples = lines.filter((line) => line.startsWith(prefix));
    assert.notEqual(samples.length, 0, `${url} has no ${prefix}`);
    return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  };
}

export class Deployment implements AsyncDisposable {
  readonly #stack: (() => unknown)[] = [];
  readonly #clients: AbusiveClient[] = [];
  #members: readonly ServerUnderTest[] = [];
  #proxy!: TestProcess;
  #endpoints!: Record<Path["server"], string>;
  /** The other client. It uses plain gRPC, because the SDK would hide a failure by retrying elsewhere. */
  #wires!: Record<Path["server"], Wire>;
  #token: string | undefined;

  /** The clients use the first member. With two, it loses its leader while the other is paused. */
  async start(size: 1 | 2, hasAuth: boolean): Promise<void> {
    const timing = size === 1 ? [] : ["--election-timeout=500", "--heartbeat-interval=50"];
    const args = ["--bcrypt-cost=4", `--memory-budget-bytes=${budgetBytes}`, ...timing];
    this.#members = await quorateTarget().startCluster(size, { args });
    this.#stack.push(() => Promise.all(this.#members.map((member) => member.kill().then(() => member.dispose()))));
    const member = this.#members[0]!;
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    // The proxy has no budget. A small heap makes unbounded growth fatal.
    const command = ["--max-old-space-size=128", quorateProgram, "grpc-proxy", "start", `--listen-addr=${address}`];
    const flags = [`--endpoints=${member.endpoint}`];
    this.#proxy = launchNode([...command, ...flags], { env: cleanEnvironment(), maxOutputBytes: 8192 });
    this.#stack.push(() => this.#proxy.kill());
    await this.#proxy.waitForOutput("started gRPC proxy");
    this.#endpoints = { member: member.endpoint, proxy: `http://${address}` };
    this.#wires = { member: openWire(member.endpoint), proxy: openWire(this.#endpoints.proxy) };
    this.#stack.push(this.#wires.member.close, this.#wires.proxy.close);
    for (let index = 0; index < largeValueCount; index++) await this.put(`${keys.large}${index}`, largeValueBytes);
    await this.put(`${keys.lock}/owner`, 0);
    await this.#wires.member.lease.leaseGrant({ ID: leaseId, TTL: 100_000n });
    if (!hasAuth) return;
    await (await enableAuth(member.endpoint)).close();
    this.#token = await logIn(member, credentials.username, credentials.password);
  }

  get peer(): ServerUnderTest {
    return this.#members[1]!;
  }

  endpointOf(server: Path["server"]): string {
    return this.#endpoints[server];
  }

  /** Opens a connection that {@link disconnect} closes. */
  connect(path: Path, features: readonly Feature[], how: { isReading: boolean; timeoutMs: number }): AbusiveClient {
    const client = new path.Client({
      endpoint: this.#endpoints[path.server],
      isCompressed: features.includes("compression"),
      metadata: {
        ...(features.includes("hasleader") && { hasleader: "true" }),
        ...(features.includes("token") && { token: this.#token! }),
      },
      timeoutMs: features.includes("deadline") ? how.timeoutMs : undefined,
      isReading: how.isReading,
    });
    this.#clients.push(client);
    return client;
  }

  disconnect(): void {
    for (const client of this.#clients.splice(0)) client[Symbol.dispose]();
  }

  async hasLeader(): Promise<boolean> {
    return (await scrape(`${this.#endpoints.member}/metrics`))("etcd_server_has_leader") === 1;
  }

  get #metadata(): Record<string, string> {
    return this.#token === undefined ? {} : { token: this.#token };
  }

  /** Repeats a request while it is rejected with a status that asks for that. */
  async #serve<T>(what: string, request: (call: { metadata: Metadata; signal: AbortSignal }) => Promise<T>) {
    const signal = AbortSignal.timeout(starvedMs);
    for (; ; await sleep(100)) {
      try {
        return await request({ metadata: Metadata(this.#metadata), signal });
      } catch (error) {
        this.assertRunning();
        assert(!signal.aborted, `another client's ${what} was not served`);
        const retryable = [Status.UNAVAILABLE, Status.RESOURCE_EXHAUSTED];
        if (!(error instanceof ClientError && retryable.includes(error.code))) throw error;
      }
    }
  }

  async put(key: string, bytes: number, server: Path["server"] = "member"): Promise<void> {
    const request = { key: Buffer.from(key), value: Buffer.alloc(bytes) };
    await this.#serve("put", (call) => this.#wires[server].kv.put(request, call));
  }

  assertRunning(): void {
    const [member] = this.#members as [ServerUnderTest];
    assert(isAlive(member.pid!), `the member has exited\n${member.log.slice(-2000)}`);
    assert(this.#proxy.isRunning, `the proxy has exited\n${this.#proxy.output}`);
  }

  /** Asserts that another client of `server` can send a compressed get, write a large value, watch it and list. */
  async assertServed(server: Path["server"]): Promise<void> {
    const wire = this.#wires[server];
    await this.#serve("compressed get", async ({ signal }) => {
      using raw = new RawGrpc(this.#endpoints[server]);
      signal.addEventListener("abort", () => raw.session.destroy());
      const request = grpcMessage(gzipSync(field(1, keys.small)), 1);
      const { status, message } = await raw.call(rangePath, request, { ...this.#metadata, "grpc-encoding": "gzip" });
      if (status !== Status.OK) throw new ClientError(rangePath, status < 0 ? Status.UNAVAILABLE : status, message);
    });
    await this.#serve("large event", async (call) => {
      const create = { requestUnion: { $case: "createRequest", value: { key: Buffer.from("other") } } } as const;
      for await (const { created, canceled, cancelReason, events } of wire.watch.watch(onlyRequest(create), call)) {
        assert(!canceled, cancelReason);
        if (created) await this.put("other", largeValueBytes, server);
        if (events.length > 0) return;
      }
      assert.fail("the watch ended");
    });
    const { kvs } = await this.#serve("list", (call) => wire.kv.range({ ...rangeOf(keys.large), limit: 2n }, call));
    assert.equal(kvs.length, 2);
  }

  /** Asserts that the member and the proxy come to hold nothing for clients that have disconnected. */
  async assertNothingLeft(): Promise<void> {
    let left: [name: string, amount: number][] = [];
    const isEmpty = async (): Promise<boolean> => {
      left = Object.entries(await this.#holdings()).filter(([, amount]) => amount > 0);
      return left.length === 0;
    };
    await waitFor("nothing is left", isEmpty, starvedMs, 20).catch((error: unknown) => {
      this.assertRunning();
      assert.deepEqual(Object.fromEntries(left), {});
      throw error;
    });
  }

  async #holdings(): Promise<Record<string, number>> {
    const waiters = { ...rangeOf(`${keys.lock}/`), countOnly: true };
    const { count } = await this.#serve("count", (call) => this.#wires.member.kv.range(waiters, call));
    const member = await scrape(`${this.#endpoints.member}/metrics`);
    const proxy = await scrape(`${this.#endpoints.proxy}/proxy/metrics`);
    const pool = (name: string): number => member(`quorate_memory_pool_used_bytes{pool="${name}"}`);
    return {
      ...Object.fromEntries(callPools.map((name) => [`bytes of ${name}`, pool(name)])),
      "bytes of streams": pool("streams") - pipelineBytes,
      "keys of waiters": Number(count) - 1,
      watchers: member("etcd_debugging_mvcc_watcher_total"),
      "watch streams": member("etcd_debugging_mvcc_watch_stream_total"),
      calls: member("grpc_server_started_total") - member("grpc_server_handled_total"),
      "calls on the proxy": proxy("grpc_server_started_total") - proxy("grpc_server_handled_total"),
      "watchers on the proxy": proxy("etcd_grpc_proxy_watchers_coalescing_total"),
      "reads on the proxy": proxy("etcd_grpc_proxy_cache_keys_total"),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.disconnect();
    for (const close of this.#stack.splice(0).reverse()) await close();
  }
}
