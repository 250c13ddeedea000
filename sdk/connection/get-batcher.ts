// Sends concurrent gets as one read-only txn, on a connection that cannot have a pipeline. The txn is sent after each of
// its gets began and is linearizable, so they are too. Timeouts, signals, retries and diagnostics lie above the transport,
// and so remain those of each call.
import { isDeepStrictEqual } from "node:util";
import type { Deferred } from "../../lib/async/abort.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { RangeRequest, RangeResponse, TxnRequest, TxnResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { PendingCall, UnaryRequest } from "../internal/transport.ts";
import { CallFailure, grpcStatus, ProxyFailure } from "./grpc-status.ts";

const txnPath = "/etcdserverpb.KV/Txn";
/** Well below etcd's default `--max-txn-ops` of 128. */
const maxGets = 32;
/** A larger response saves little, and delays the small values in it. */
const maxResponseBytes = 1024 * 1024;
/** How long gets are sent alone after a txn was rejected or too large, because the cause probably persists. */
const pauseMs = 1000;

interface Get {
  readonly request: UnaryRequest;
  readonly endMs: number;
  readonly result: Deferred<Uint8Array>;
  /** The call that carries this get, and all gets that it carries. */
  sent?: { readonly call: PendingCall; readonly gets: readonly Get[] };
}

export class GetBatcher {
  readonly #sendUnary: (request: UnaryRequest) => PendingCall;
  readonly #clock: Pick<Clock, "nowMs" | "nextTurn">;
  /** The gets that have neither a result nor been canceled. */
  readonly #open = new Set<Get>();
  /** The next batch. Its gets have the same metadata. */
  readonly #queue: Get[] = [];
  #resumeAtMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(sendUnary: (request: UnaryRequest) => PendingCall, clock: Pick<Clock, "nowMs" | "nextTurn">) {
    this.#sendUnary = sendUnary;
    this.#clock = clock;
  }

  /** Sends a lone get at once, and any other at the end of this event loop iteration. */
  get(request: UnaryRequest): PendingCall {
    const nowMs = this.#clock.nowMs();
    const get: Get = { request, endMs: nowMs + request.timeoutMs, result: Promise.withResolvers() };
    if (!isDeepStrictEqual(request.metadata, this.#queue[0]?.request.metadata)) this.#flush();
    this.#open.add(get);
    this.#queue.push(get);
    if (this.#open.size === 1 || this.#queue.length === maxGets || nowMs < this.#resumeAtMs) this.#flush();
    else if (this.#queue.length === 1) this.#clock.nextTurn(() => this.#flush());
    return {
      response: get.result.promise,
      cancel: () => this.#cancel(get),
      unacknowledgedSinceMs: () => get.sent?.call.unacknowledgedSinceMs?.(),
    };
  }

  /** Gets that were sent continue. The others fail as unsent, so that another member gets them. */
  close(): void {
    this.#isClosed = true;
  }

  #cancel(get: Get): "sent" | "unsent" {
    const { sent } = get;
    const progress = sent === undefined ? "unsent" : "sent";
    if (this.#open.delete(get)) get.result.reject(new CallFailure(grpcStatus.canceled, "call canceled", progress));
    if (sent?.gets.every((other) => !this.#open.has(other))) sent.call.cancel();
    return progress;
  }

  #flush(): void {
    void this.#send(this.#queue.splice(0));
  }

  async #send(candidates: readonly Get[]): Promise<void> {
    const gets = candidates.filter((get) => this.#open.has(get));
    if (gets.length === 0) return;
    try {
      if (this.#isClosed) throw new CallFailure(grpcStatus.unavailable, "the connection is closed", "unsent");
      const timeoutMs = Math.max(...gets.map(({ endMs }) => endMs)) - this.#clock.nowMs();
      const txn = gets.length > 1 ? { path: txnPath, message: encodeTxn(gets) } : undefined;
      const call = this.#sendUnary({ ...gets[0]!.request, ...txn, timeoutMs });
      for (const get of gets) get.sent = { call, gets };
      const bytes = await call.response;
      if (bytes.length > maxResponseBytes) this.#resumeAtMs = this.#clock.nowMs() + pauseMs;
      const responses = txn === undefined ? [bytes] : splitTxn(bytes, gets.length);
      for (const [index, get] of gets.entries()) if (this.#open.delete(get)) get.result.resolve(responses[index]!);
    } catch (failure) {
      if (gets.length === 1 || isMemberUnavailable(failure)) {
        for (const get of gets) if (this.#open.delete(get)) get.result.reject(failure);
      } else if (gets.some((get) => this.#open.has(get))) {
        // One denied key or a limit on the whole txn fails all gets. Sent alone, each gets its own result.
        this.#resumeAtMs = this.#clock.nowMs() + pauseMs;
        for (const get of gets) void this.#send([get]);
      }
    }
  }
}

/** Whether each get would have failed in the same way. A proxy might have given them to different members. */
const isMemberUnavailable = (failure: unknown): boolean =>
  failure instanceof CallFailure && failure.status === grpcStatus.unavailable && !(failure instanceof ProxyFailure);

function encodeTxn(gets: readonly Get[]): Uint8Array {
  const ranges = gets.map(({ request }) => RangeRequest.decode(request.message));
  const success = ranges.map((value) => ({ request: { $case: "requestRange" as const, value } }));
  return TxnRequest.encode({ compare: [], success, failure: [] }).finish();
}

/** Each response gets the txn's header, because etcd leaves the IDs and the term out of the inner ones. */
function splitTxn(bytes: Uint8Array, count: number): Uint8Array[] {
  const { header, responses } = TxnResponse.decode(bytes);
  const ranges = responses.flatMap(({ response }) => (response?.$case === "responseRange" ? [response.value] : []));
  if (ranges.length !== count) throw new Error(`failed to split a txn: ${ranges.length} responses for ${count} gets`);
  return ranges.map((range) => RangeResponse.encode({ ...range, header }).finish());
}
