// The liveness check, and the loads under which it must pass: bulk writes, and clients that stop reading.
import { once } from "node:events";
import { connect } from "node:http2";
import type { LeaseGrantResponse, LeaseKeepAliveResponse, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { encodeRequest } from "../../compat/conformance/wire-client.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import type { Request } from "../linearizability/operation.ts";
import type { Cluster, ClusterMember } from "./cluster/cluster.ts";
import { Recorder } from "./workload/recorder.ts";
import { askWire } from "./workload/send.ts";

const deadlineMs = 15_000;
const ttlSeconds = 15n;
let values = 0;

/**
 * Requires every member to serve a write, a linearizable read of it, a watch event, a lease grant and a renewal.
 *
 * @param maxAttempts For each of them. A busy machine can cause an election, which fails the requests in flight.
 * @throws Error naming the member and the request that it did not serve.
 */
export async function checkLiveness(cluster: Cluster, recorder = new Recorder(), maxAttempts = 5): Promise<void> {
  const checks = await Promise.allSettled(cluster.members.map((member) => checkMember(member, recorder, maxAttempts)));
  for (const check of checks) if (check.status === "rejected") throw check.reason;
}

async function checkMember({ name, wire }: ClusterMember, recorder: Recorder, maxAttempts: number): Promise<void> {
  const attempt = async <T>(what: string, work: () => Promise<T | undefined>): Promise<T> => {
    const failedAfterMs: number[] = [];
    while (failedAfterMs.length < maxAttempts) {
      const startedMs = recorder.now;
      const result = await work();
      if (result !== undefined) return result;
      failedAfterMs.push(Math.round(recorder.now - startedMs));
      await sleep(1000);
    }
    throw new Error(`${name} served no ${what}; the attempts failed after ${failedAfterMs.join(", ")} ms`);
  };
  const send = async (request: Request) => {
    const answer = await recorder.record(`liveness ${name}`, request, () => askWire(wire, request, deadlineMs));
    return answer.kind === "returned" && answer.result.kind !== "refused" ? answer.result : undefined;
  };
  const firstResponse = async <T>(method: string, request: object, skipped = 0): Promise<T | undefined> => {
    const stream = wire.open(method);
    stream.send(request);
    const responses = await stream.take(skipped + 1, deadlineMs);
    stream.cancel();
    return responses[skipped] as T | undefined;
  };

  const key = `live/${name}`;
  const { revision = 0 } = await attempt("write", () => send({ kind: "put", key, value: `${++values}`, lease: 0n }));
  const read = await attempt("linearizable read", () => send({ kind: "range", keys: { kind: "key", key } }));
  if ((read.revision ?? 0) < revision) throw new Error(`${name} read revision ${read.revision} after ${revision}`);
  await attempt("watch event", async () => {
    const value = { key: Buffer.from(key), startRevision: BigInt(revision) };
    const request = { requestUnion: { $case: "createRequest", value } };
    return (await firstResponse<WatchResponse>("Watch/Watch", request, 1))?.events[0];
  });
  const { ID } = await attempt("lease grant", async () => {
    const answer = await wire.call("Lease/LeaseGrant", { TTL: ttlSeconds }, { deadlineMs });
    return "response" in answer ? (answer.response as LeaseGrantResponse) : undefined;
  });
  const { TTL } = await attempt("renewal", () => firstResponse<LeaseKeepAliveResponse>("Lease/LeaseKeepAlive", { ID }));
  if (TTL !== ttlSeconds) throw new Error(`${name} renewed a lease of ${ttlSeconds} s for ${TTL} s`);
  // The lease expires if this fails.
  await wire.call("Lease/LeaseRevoke", { ID }, { deadlineMs });
}

/**
 * Keeps `writers` large requests in flight on every member until the result is disposed. Each is a transaction whose
 * comparison fails, so it is replicated in full but creates no revision. Resolves once the first has been applied.
 */
export async function saturateLinks(cluster: Cluster, writers: number, valueBytes: number): Promise<AsyncDisposable> {
  const key = Buffer.from("bulk");
  const request = {
    compare: [{ key, targetUnion: { $case: "version", value: 1n } }],
    success: [{ request: { $case: "requestPut", value: { key, value: Buffer.alloc(valueBytes) } } }],
  };
  let isStopped = false;
  let applied = 0;
  const write = async ({ wire }: ClusterMember): Promise<void> => {
    while (!isStopped) {
      // Requests beyond the capacity of the link are expected to fail.
      if ("response" in (await wire.call("KV/Txn", request, { deadlineMs }))) applied++;
      else await sleep(100);
    }
  };
  const writing = cluster.members.flatMap((member) => Array.from({ length: writers }, () => write(member)));
  const stop = async (): Promise<void> => {
    isStopped = true;
    cluster.network.heal();
    await Promise.all(writing);
  };
  await waitFor("a bulk write is applied", () => applied > 0).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  return { [Symbol.asyncDispose]: stop };
}

/** Starts ranges and watches of all keys on a member, and grants their responses no flow control window. */
export async function stallReaders({ endpoint, wire }: ClusterMember, streams = 4): Promise<Disposable> {
  const session = connect(endpoint, { settings: { initialWindowSize: 0 } });
  // The member may end the streams or the connection, and may be killed.
  session.on("error", () => undefined);
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  const requests = [
    ["KV/Range", all],
    ["Watch/Watch", { requestUnion: { $case: "createRequest", value: { ...all, prevKv: true } } }],
    ["Watch/Watch", { requestUnion: { $case: "createRequest", value: { ...all, startRevision: 1n } } }],
  ] as const;
  const opened = requests.flatMap(([method, request]) =>
    Array.from({ length: streams }, () => {
      const headers = {
        ":method": "POST",
        ":path": wire.pathOf(method),
        "content-type": "application/grpc",
        te: "trailers",
      };
      const stream = session.request(headers).on("error", () => undefined);
      const message = encodeRequest(method, request);
      const header = Buffer.alloc(5);
      header.writeUInt32BE(message.length, 1);
      stream.write(Buffer.concat([header, message]));
      if (method === "KV/Range") stream.end();
      const signal = AbortSignal.timeout(deadlineMs);
      return Promise.race([once(stream, "response", { signal }), once(stream, "close", { signal })]);
    }),
  );
  await Promise.allSettled(opened);
  return { [Symbol.dispose]: () => session.destroy() };
}
