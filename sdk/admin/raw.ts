// Calls with etcd's protobuf messages, for tools that print responses unchanged.

import type { CancelSignal } from "../../lib/async/abort.ts";
import type { LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import {
  authMethods,
  clusterMethods,
  kvMethods,
  leaseMethods,
  maintenanceMethods,
  type ResponseWithHeader,
  type RpcMethod,
  watchMethod,
} from "../call/methods.ts";
import { hasEndedUnsent, isTransient, isUnprocessed } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { laneOf } from "../connection/call-queue.ts";
import type { Metadata, UnaryOptions } from "../connection/connection.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import type { StreamCall, StreamHandlers } from "../connection/stream-call.ts";
import { checkCallOptions } from "../internal/options.ts";
import type { WireNamespace } from "../keys/wire-namespace.ts";
import { renewOnce } from "../lease/renew-once.ts";
import type { CallOptions } from "../options.ts";

/** Limits of a forwarded call: the number of attempts, and the time to wait for a connection. */
const maxForwardAttempts = 4;
const forwardConnectTimeoutMs = 5_000;

/** Descriptors of the etcd v3 methods by service, for {@link RawApi.call}. */
export const rpcMethods = {
  kv: kvMethods,
  lease: leaseMethods,
  cluster: clusterMethods,
  maintenance: maintenanceMethods,
  auth: authMethods,
  watch: watchMethod,
} as const;

/**
 * Calls with etcd's protobuf messages, available as `client.raw`.
 *
 * @example const status = await client.raw.call(rpcMethods.maintenance.status, {});
 */
export class RawApi {
  readonly #invoker: UnaryInvoker;
  readonly #namespace: WireNamespace | undefined;

  /** @internal */
  constructor(invoker: UnaryInvoker, namespace: WireNamespace | undefined) {
    this.#invoker = invoker;
    this.#namespace = namespace;
  }

  /**
   * Makes a unary call with the usual load balancing, timeout, retries and store checks. The client's namespace applies to
   * the keys of key-value calls and of `LeaseTimeToLive`. The keys of permissions are absolute.
   */
  async call<Request, Response extends ResponseWithHeader>(
    method: RpcMethod<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const rule = this.#namespace?.rules.get(method.path);
    const response = await this.#invoker.unary(method, (rule?.request?.(request) ?? request) as Request, options);
    return (rule?.response?.(response) ?? response) as Response;
  }

  /** Sends one keepalive. The response has TTL 0 if the lease does not exist. */
  async keepAliveOnce(id: bigint, options: CallOptions = {}): Promise<LeaseKeepAliveResponse> {
    checkCallOptions(options, []);
    return (await renewOnce(this.#invoker, id, options)).response;
  }

  /**
   * @internal For the gRPC proxy. Forwards an encoded request with the given metadata and without this client's token.
   * Retries on another member only if the request was provably not processed.
   *
   * @throws {CallFailure} With the server's status and message, if it returned one.
   */
  async forward(path: string, message: Uint8Array, options: UnaryOptions): Promise<Uint8Array> {
    // Other calls must not queue: a `Lock` waits until an `Unlock` has passed, and health checks and logins are urgent.
    const lane = path.startsWith("/etcdserverpb.KV/") ? laneOf(message) : undefined;
    for (let attempt = 1; ; attempt++) {
      const { endpoint, connection } = await this.#acquire(options.signal);
      try {
        // The request may be a write, which must not be lost on a half-open connection.
        if (connection.liveness.needsProbe) await connection.liveness.verifyAlive(options.timeoutMs, options.signal);
        const response = await connection.unary(path, message, { ...options, lane });
        this.#invoker.pool.succeed(endpoint);
        return response;
      } catch (error) {
        if (!(error instanceof CallFailure) || hasEndedUnsent(error)) throw error;
        const mayServe = !(isUnprocessed(error) || (error.progress === "answered" && isTransient(error)));
        if (!mayServe && endpoint.connection !== undefined) this.#invoker.pool.fail(endpoint, error);
        if (!isUnprocessed(error) || attempt >= maxForwardAttempts || options.signal?.aborted) throw error;
      }
    }
  }

  /**
   * @internal For the gRPC proxy. Opens a bidirectional stream of encoded messages with the given metadata.
   *
   * @throws {CallFailure} If no member is reachable within 5 s.
   */
  async forwardStream(
    path: string,
    metadata: Metadata,
    handlers: StreamHandlers,
    signal?: AbortSignal,
  ): Promise<StreamCall> {
    const { connection } = await this.#acquire(signal);
    return connection.stream(path, metadata, handlers);
  }

  async #acquire(signal: CancelSignal | undefined): Promise<Ready> {
    const { pool } = this.#invoker;
    try {
      return pool.ready ?? (await pool.acquire(forwardConnectTimeoutMs, signal));
    } catch (error) {
      if (error instanceof CallFailure) throw error;
      throw new CallFailure(grpcStatus.unavailable, (error as Error).message, "unsent", error);
    }
  }
}
