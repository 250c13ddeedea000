// In-process calls to this member's gRPC services. They carry the original client's metadata and certificate, and pass
// through the same interceptor and authorization as remote calls.

import { ServerError, Status } from "nice-grpc-common";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import type { CallContext, ConnectionInfo, RequestMetadata } from "../transport/call-context.ts";
import type { CallObserver, ObservedCall } from "../transport/grpc/call-observer.ts";
import { type GrpcMethod, methodsOf } from "../transport/grpc/grpc-method.ts";
import { abortKindOf, CallAborted, type GrpcStatus, statusOfError } from "../transport/grpc/grpc-status.ts";
import { undecodableRequest } from "../transport/grpc/request-errors.ts";
import type { Pacer } from "../transport/pacer.ts";
import type { ClientSendQuota, SendCharge } from "../transport/send-quota.ts";
import type { BoundService } from "./grpc/bound-service.ts";
import type { RateTicket } from "./quota/request-kinds.ts";

/** The client on whose behalf a local call is made. */
export interface LocalCaller {
  /** gRPC metadata, such as `token` and `hasleader`. */
  readonly metadata: RequestMetadata;
  readonly connection: ConnectionInfo;
  /** The client's send quota. Default: no backpressure. */
  readonly sendQuota?: ClientSendQuota;
  /**
   * How many copies of a stream's response to charge to `sendQuota` until the caller takes the next. If it is set, a large
   * response is followed by {@link filler}.
   */
  readonly heldCopies?: number;
  /** Makes a caller that waits for its client give up what it holds. */
  readonly abortResponse?: () => void;
  /** Makes the calls count as one request for rate limiting. Default: each call is limited separately. */
  readonly ticket?: RateTicket;
  /** Cancels the call. */
  readonly signal: AbortSignal;
}

export interface LocalCallsOptions {
  /** Observes local calls like remote ones. Default: none. */
  readonly observer?: CallObserver;
  /** Paces the cancellation of streams, and their responses unless the caller has a send quota. Default: none. */
  readonly pacer?: Pacer;
  readonly clock: Clock;
}

/**
 * Not a response. A suspended generator keeps its last value, so an idle stream would hold its last response in each
 * generator on the way to the client. Callers pass an empty value on in its place, which replaces those copies.
 */
export const filler: Uint8Array = new Uint8Array();
const maxRetainedBytes = 16 * 1024;

/** A response with which a stream's caller is still busy. */
interface UnreadResponse {
  readonly caller: LocalCaller;
  readonly charges: readonly (SendCharge | undefined)[];
  sweeps: number;
}

export class LocalCalls {
  readonly #methods: ReadonlyMap<string, GrpcMethod>;
  readonly #observer: CallObserver;
  readonly #pacer: Pacer | undefined;
  readonly #clock: Clock;
  readonly #unread = new Map<CallContext, UnreadResponse>();
  #sweepTimer: Timer | undefined;

  constructor(services: readonly BoundService[], { observer, pacer, clock }: LocalCallsOptions) {
    this.#observer = observer ?? {};
    this.#pacer = pacer;
    this.#clock = clock;
    const methods = services.flatMap(({ definition, implementation }) => methodsOf(definition, implementation));
    this.#methods = new Map(methods.map((method) => [method.path, method]));
  }

  /**
   * Calls a unary method.
   *
   * @param path The full method name, `/package.Service/Method`.
   * @param request The encoded request. It must not be modified afterwards, because the Raft log may retain it.
   * @returns The encoded response.
   * @throws ServerError with the status that a remote client would receive.
   */
  async unary(path: string, request: Uint8Array, caller: LocalCaller): Promise<Uint8Array> {
    const method = this.#methodAt(path);
    const context = contextOf(caller, caller.signal);
    const end = this.#begin(method, caller, context);
    try {
      context.requestBytes = request.length;
      context.request = this.#decode(method, request);
      const message = this.#encode(method, await method.handler(context.request, context));
      context.responseBytes = message.length;
      end();
      return message;
    } catch (error) {
      end(error);
      throw error;
    }
  }

  /**
   * Calls a streaming method. Ending the iteration cancels the call.
   *
   * @param requests The encoded request, or a stream of them for a client-streaming method.
   * @throws ServerError during iteration.
   */
  async *stream(
    path: string,
    requests: Uint8Array | AsyncIterable<Uint8Array>,
    caller: LocalCaller,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const method = this.#methodAt(path);
    const ended = new AbortController();
    const forwardAbort = async (): Promise<void> => {
      if (this.#pacer !== undefined) await this.#pacer.wait(caller.connection.account);
      ended.abort(caller.signal.reason);
    };
    if (caller.signal.aborted) ended.abort(caller.signal.reason);
    else caller.signal.addEventListener("abort", forwardAbort, { once: true });
    const context = contextOf(caller, ended.signal);
    context.abort = (reason) => ended.abort(reason);
    const end = this.#begin(method, caller, context);
    try {
      const request =
        requests instanceof Uint8Array ? this.#decode(method, requests) : this.#decodeAll(method, requests);
      if (requests instanceof Uint8Array) context.request = request;
      for await (const response of method.handler(request, context)) {
        // A send quota paces responses before they are built. Here they would hold memory that no pool counts.
        if (this.#pacer !== undefined && caller.sendQuota === undefined)
          await this.#pacer.wait(caller.connection.account);
        let message = this.#encode(method, response);
        // Separate charges go to the pool that the handler consults before it builds a response of this size.
        const charges = Array.from({ length: caller.heldCopies ?? 0 }, () => caller.sendQuota?.charge(message.length));
        this.#unread.set(context, { caller, charges, sweeps: 0 });
        this.#scheduleSweep();
        yield message;
        this.#release(context);
        if (ended.signal.reason === tooSlow) throw tooSlow;
        if (message.length <= maxRetainedBytes || caller.heldCopies === undefined) continue;
        message = filler;
        yield message;
      }
      end();
    } catch (error) {
      end(error);
      throw error;
    } finally {
      this.#release(context);
      caller.signal.removeEventListener("abort", forwardAbort);
      ended.abort(cancelledByCaller);
      // Has an effect only if the caller ended the iteration early.
      end(cancelledByCaller);
    }
  }

  #release(context: CallContext): void {
    for (const charge of this.#unread.get(context)?.charges ?? []) charge?.release();
    this.#unread.delete(context);
  }

  /** The transport drops a slow client by what it has buffered, and cannot see what a local call holds behind that. */
  #scheduleSweep(): void {
    if (this.#unread.size === 0) return;
    this.#sweepTimer ??= this.#clock.setTimer(sweepIntervalMs, () => {
      this.#sweepTimer = undefined;
      for (const [context, response] of this.#unread) {
        if (response.caller.signal.aborted) this.#release(context);
        if (response.sweeps++ < maxUnreadSweeps) continue;
        if (context.holdsContendedMemory?.()) context.abort?.(tooSlow);
        if (response.charges[0]?.isContended()) response.caller.abortResponse?.();
      }
      this.#scheduleSweep();
    });
  }

  /** Reports the start of a call to the observer. Returns an idempotent function that reports its end. */
  #begin(method: GrpcMethod, { signal, metadata }: LocalCaller, call: ObservedCall): (error?: unknown) => void {
    this.#observer.onStart?.(method, metadata.get("client-api-version"));
    const startMs = this.#clock.nowMs();
    let isOver = false;
    return (error) => {
      if (isOver) return;
      isOver = true;
      const status = error === undefined ? succeeded : (statusOfError(error, abortKindOf(signal)) ?? failed);
      if (call.request !== undefined || method.requestStream) this.#observer.afterHandler?.(method, status, call);
      this.#observer.afterCall?.(method, status, (this.#clock.nowMs() - startMs) / 1000, call);
    };
  }

  #decode(method: GrpcMethod, message: Uint8Array): unknown {
    this.#observer.onMessage?.(method, "received", message.length);
    const bytes = Buffer.from(message.buffer, message.byteOffset, message.byteLength);
    try {
      return method.decode(bytes, 0, bytes.length);
    } catch (error) {
      const { code, details } = undecodableRequest(error);
      throw new ServerError(code, details);
    }
  }

  async *#decodeAll(method: GrpcMethod, messages: AsyncIterable<Uint8Array>): AsyncIterable<unknown> {
    for await (const message of messages) yield this.#decode(method, message);
  }

  #encode(method: GrpcMethod, response: unknown): Uint8Array {
    const bytes = method.serialize(response).toBytes();
    this.#observer.onMessage?.(method, "sent", bytes.length);
    return bytes;
  }

  #methodAt(path: string): GrpcMethod {
    const method = this.#methods.get(path);
    if (method === undefined) throw new Error(`unknown method ${path}`);
    return method;
  }
}

const sweepIntervalMs = 1000;
/** A caller that takes longer for one response loses its stream if others need the memory. */
const maxUnreadSweeps = 10;
const tooSlow = new ServerError(
  Status.RESOURCE_EXHAUSTED,
  "quorate: too many events are waiting for this client, and others need the memory; open a new stream",
);
const cancelledByCaller = new CallAborted("cancelled");
const succeeded: GrpcStatus = { code: Status.OK, details: "" };
const failed: GrpcStatus = { code: Status.UNKNOWN, details: "" };

type LocalContext = CallContext & { -readonly [K in keyof ObservedCall]: ObservedCall[K] };

function contextOf({ metadata, connection, sendQuota, ticket }: LocalCaller, signal: AbortSignal): LocalContext {
  const context = {
    user: undefined,
    request: undefined,
    requestBytes: 0,
    responseBytes: 0,
    metadata,
    connection,
    sendQuota,
    ticket,
    peer: connection.peer,
    signal,
  };
  return context;
}
