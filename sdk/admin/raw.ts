// Calls in etcd's own messages, for tools that show or pass on exactly what a member said. They go the same way as all
// others: a member is picked, time is bounded, reads are repeated, a cluster that is not ours is refused.

import type { LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import {
  type AnswerWithHeader,
  authMethods,
  clusterMethods,
  kvMethods,
  leaseMethods,
  type Method,
  maintenanceMethods,
  watchMethod,
} from "../call/methods.ts";
import { isTransient, isUnprocessed, toClientError } from "../call/server-errors.ts";
import { type Caller, timeoutMsOf } from "../call/unary-invoker.ts";
import type { Metadata, UnaryOptions } from "../connection/connection.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import type { StreamCall, StreamHandlers } from "../connection/stream-call.ts";
import { checkCallOptions } from "../internal/options.ts";
import { renewOnce } from "../lease/keep-alive.ts";
import type { CallOptions } from "../options.ts";

/** Members that a call which is passed on may be tried at, and how long it waits for one. */
const passAttempts = 4;
const passReachMs = 5_000;

/** Every call that there is, with the encoders of its messages. */
export const methods = {
  kv: kvMethods,
  lease: leaseMethods,
  cluster: clusterMethods,
  maintenance: maintenanceMethods,
  auth: authMethods,
  watch: watchMethod,
} as const;

/**
 * @example
 * const answer = await client.raw.call(methods.maintenance.status, {});
 * console.log(answer.version, answer.raftIndex);
 */
export class Raw {
  readonly #caller: Caller;
  readonly #deadlineMs: number;

  /** @internal */
  constructor(caller: Caller, defaultDeadlineMs: number) {
    this.#caller = caller;
    this.#deadlineMs = defaultDeadlineMs;
  }

  /** Makes a call with one answer. Keys are in full: there is no namespace here. */
  call<Request, Response extends AnswerWithHeader>(
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    return this.#caller.unary(method, request, options);
  }

  /** Renews a lease once. A lease that there is not is answered with TTL 0. */
  async keepAliveOnce(id: bigint, options: CallOptions = {}): Promise<LeaseKeepAliveResponse> {
    checkCallOptions(options, []);
    const timeoutMs = timeoutMsOf(options.timeout, this.#deadlineMs);
    try {
      const { response } = await this.#caller.hold.during(renewOnce(this.#caller, id, timeoutMs, options.signal));
      return response;
    } catch (error) {
      throw error instanceof CallFailure ? toClientError(error, "read", undefined) : error;
    }
  }

  /**
   * Passes a request on as it is, for somebody else: in bytes, with that caller's metadata and none of this client's.
   * Only what provably was not processed goes to another member. Rejects with a {@link CallFailure}, which has the
   * member's own status and text.
   */
  async forward(path: string, message: Uint8Array, options: UnaryOptions): Promise<Uint8Array> {
    for (let attempt = 1; ; attempt++) {
      const { endpoint, connection } = await this.#reach(options.signal);
      try {
        // It may be a write: see Caller.
        if (connection.needsProbe) await connection.verifyAlive(options.timeoutMs, options.signal);
        const answer = await connection.unary(path, message, options);
        this.#caller.pool.succeed(endpoint);
        return answer;
      } catch (error) {
        if (!(error instanceof CallFailure)) throw error;
        const mayServe = !(isUnprocessed(error) || (error.progress === "answered" && isTransient(error)));
        if (!mayServe && endpoint.connection !== undefined) this.#caller.pool.fail(endpoint, error);
        if (!isUnprocessed(error) || attempt >= passAttempts || options.signal?.aborted) throw error;
      }
    }
  }

  /** Opens a call in both directions for somebody else. Rejects with a {@link CallFailure} where no member is reachable. */
  async forwardStream(
    path: string,
    metadata: Metadata,
    handlers: StreamHandlers,
    signal?: AbortSignal,
  ): Promise<StreamCall> {
    const { connection } = await this.#reach(signal);
    return connection.stream(path, metadata, handlers);
  }

  async #reach(signal: AbortSignal | undefined): Promise<Ready> {
    const { pool } = this.#caller;
    try {
      return pool.ready ?? (await pool.acquire(passReachMs, signal));
    } catch (error) {
      if (error instanceof CallFailure) throw error;
      throw new CallFailure(grpcStatus.unavailable, (error as Error).message, "unsent", error);
    }
  }
}
