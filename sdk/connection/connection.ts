// One gRPC connection to one member: call timeouts, liveness detection and shutdown. It never reconnects or retries.
// Each failure states how far the call got, which decides whether a higher layer may retry it.
import { onAbort } from "../internal/abort.ts";
import { type Clock, nextTurn, repeat, type Timer } from "../internal/clock.ts";
import type { Connect, Transport } from "../internal/transport.ts";
import type { Address } from "./address.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { CallFailure, grpcStatus, LivenessFailure, LocalFailure } from "./grpc-status.ts";
import { CallbackStream, type StreamCall, type StreamHandlers } from "./stream-call.ts";

/** gRPC request metadata. Names are lowercase and values are printable ASCII. */
export type Metadata = { readonly [name: string]: string };

/** Options of one unary call on encoded messages. */
export interface UnaryOptions {
  readonly metadata?: Metadata;
  /** Time limit in milliseconds. It is also sent to the server as `grpc-timeout`. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

interface OpenCall {
  end(failure: CallFailure): void;
}

const probePath = "/grpc.health.v1.Health/Check";
const noMetadata: Metadata = {};
const emptyMessage = new Uint8Array(0);

/** Loads the gRPC packages. This is deferred because a server process imports the SDK, but may never connect. */
export const loadGrpc = () => import("./grpc-client.ts");

export class Connection {
  readonly address: Address;
  readonly clock: Clock;
  readonly #transport: Transport;
  readonly #options: ConnectionOptions;
  #onClose: ((cause: CallFailure) => void) | undefined;
  readonly #calls = new Set<OpenCall>();
  #closeCause: CallFailure | undefined;
  #watchdog: Timer | undefined;
  #lastBytesRead = 0;
  /** Start of the current period without received data. Reset when the watchdog starts and after an event loop stall. */
  #quietSinceMs = 0;
  /**
   * The member is known to have been reachable at this time or later. This is never the time at which data was read,
   * because the data may have been in the socket buffer for as long as this process was paused.
   */
  #aliveMs: number;
  #tickMs = 0;
  /** The tick before the last one. The socket was polled between the two, so newly found data arrived after this time. */
  #previousTickMs = 0;
  #isProbing = false;
  #retainCount = 0;
  /** Closes the socket of a connection that was destroyed while its socket was retained. */
  #onReleased: (() => void) | undefined;

  private constructor(
    address: Address,
    transport: Transport,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
  ) {
    this.address = address;
    this.clock = options.clock;
    this.#aliveMs = options.clock.nowMs();
    this.#transport = transport;
    this.#options = options;
    this.#onClose = onClose;
  }

  /**
   * Connects to a member.
   *
   * @param onClose Called once when the connection is lost. Not called after `close` or `drain`.
   * @throws {CallFailure} With progress `unsent`.
   */
  static async open(
    address: Address,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
    signal?: AbortSignal,
  ): Promise<Connection> {
    // Loading the packages must not count against the timeout.
    if (options.dial === undefined) await loadGrpc();
    const grpc: Connect = async (...args) => (await loadGrpc()).connect(address, options, ...args);
    const connect = options.dial?.(address.url, grpc) ?? grpc;
    const attempt = new AbortController();
    const onTimeout = (): void => attempt.abort(new Error(`no response within ${options.connectTimeoutMs} ms`));
    const timer = options.clock.setTimer(options.connectTimeoutMs, onTimeout);
    const stopListening = onAbort(signal, () => attempt.abort(new Error("connection attempt canceled")));
    try {
      let connection: Connection | undefined;
      let earlyReason: string | undefined;
      const transport = await connect(attempt.signal, (reason) => {
        if (connection === undefined) earlyReason = reason;
        else connection.#onDisconnect(reason);
      });
      connection = new Connection(address, transport, options, onClose);
      if (earlyReason !== undefined) connection.#onDisconnect(earlyReason);
      return connection;
    } catch (cause) {
      throw new CallFailure(grpcStatus.unavailable, `${address.url}: ${(cause as Error).message}`, "unsent", cause);
    } finally {
      timer.cancel();
      stopListening();
    }
  }

  /** False after GOAWAY or a disconnect. Calls in flight may still succeed, but new calls fail. */
  get isUsable(): boolean {
    return this.#closeCause === undefined;
  }

  /** Makes a unary call. Rejects with a {@link CallFailure}. */
  unary(path: string, message: Uint8Array, options: UnaryOptions): Promise<Uint8Array> {
    if (!this.isUsable) return Promise.reject(this.#notSent());
    return new Promise((resolve, reject) => {
      const sentMs = this.clock.nowMs();
      const { metadata = noMetadata, timeoutMs, signal } = options;
      const pending = this.#transport.unary({ path, message, metadata, timeoutMs });
      let stopListening: (() => void) | undefined;
      const release = (): void => {
        timer.cancel();
        stopListening?.();
        this.#remove(call);
      };
      const call: OpenCall = {
        end: (failure) => {
          release();
          const isUnsent = pending.cancel() === "unsent";
          reject(isUnsent ? new CallFailure(failure.status, failure.message, "unsent", failure) : failure);
        },
      };
      const onTimeout = (): void => {
        const text = `request timed out after ${Math.round(timeoutMs)} ms`;
        call.end(new CallFailure(grpcStatus.deadlineExceeded, text, "sent"));
      };
      const timer = this.clock.setTimer(timeoutMs, onTimeout);
      this.#add(call);
      if (signal !== undefined) {
        stopListening = onAbort(signal, () =>
          call.end(new CallFailure(grpcStatus.canceled, "request aborted", "sent")),
        );
      }
      pending.response.then(
        (response) => {
          release();
          this.#aliveMs = Math.max(this.#aliveMs, sentMs);
          resolve(response);
        },
        (failure: CallFailure) => {
          release();
          // Middleware that has failed may still have an attempt running, or start one.
          pending.cancel();
          reject(this.#withCloseCause(failure));
        },
      );
    });
  }

  /** Opens a bidirectional stream without a deadline. */
  stream(path: string, metadata: Metadata, handlers: StreamHandlers): StreamCall {
    const call: CallbackStream = new CallbackStream(
      (requests, signal) =>
        this.isUsable
          ? this.#transport.stream(path, requests, metadata, signal)
          : { next: () => Promise.reject(this.#notSent()) },
      {
        onMessage: (message) => handlers.onMessage(message),
        onEnd: (failure) => handlers.onEnd(failure && this.#withCloseCause(failure)),
      },
      () => this.#remove(call),
    );
    this.#add(call);
    return call;
  }

  /** True if the member has not been heard from for `probeAfterMs`, so the connection may be half-open. */
  get needsProbe(): boolean {
    return this.clock.nowMs() - this.#aliveMs >= this.#options.probeAfterMs;
  }

  /**
   * Waits until the member proves to be reachable, and closes the connection if it does not. Used before a write, which
   * could not be retried if it were lost on a half-open connection.
   *
   * @throws {CallFailure} With progress `unsent`.
   */
  async verifyAlive(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const endMs = this.clock.nowMs() + timeoutMs;
    // Data of other calls counts only the second time. The first data may have been in the socket buffer for long.
    if ((await this.#probe(timeoutMs, signal)) === "otherData") {
      await this.#probe(Math.max(1, endMs - this.clock.nowMs()), signal);
    }
  }

  /** Sends a health check and returns what arrived. Throws like {@link verifyAlive}. */
  async #probe(timeoutMs: number, signal: AbortSignal | undefined): Promise<"response" | "otherData"> {
    const sentMs = this.clock.nowMs();
    const bytesBefore = this.#transport.bytesRead;
    const probeTimeoutMs = this.#options.deadAfterMs - this.#options.probeAfterMs;
    try {
      await this.unary(probePath, emptyMessage, { timeoutMs: Math.min(timeoutMs, probeTimeoutMs), signal });
      return "response";
    } catch (error) {
      const { status, message, progress, cause } = error as CallFailure;
      if (progress === "answered") return "response";
      if (error instanceof LocalFailure) throw new LocalFailure(cause, "unsent");
      if (status !== grpcStatus.deadlineExceeded || timeoutMs <= probeTimeoutMs) {
        throw new CallFailure(status, message, "unsent", error);
      }
      // After an event loop stall, timers run before I/O is polled, so the response may be waiting in the socket.
      await nextTurn(this.clock);
      if (this.#transport.bytesRead !== bytesBefore) return "otherData";
      const waitedMs = Math.round(this.clock.nowMs() - sentMs);
      const text = `connection to ${this.address.url} lost: no response to a health check within ${waitedMs} ms`;
      const failure = new LivenessFailure(text);
      this.destroy(failure);
      throw new CallFailure(failure.status, text, "unsent", failure);
    }
  }

  /** Destroys the connection. Open calls fail with `cause`, asynchronously. */
  destroy(cause: CallFailure): void {
    this.#closeCause ??= cause;
    // The caller may be running inside Node's HTTP/2 read callback, where closing streams can crash Node 20 with a
    // use-after-free. The session is therefore left alone until the socket has closed, or until the next turn.
    const endCalls = (): void => {
      this.#reportClose();
      for (const call of [...this.#calls]) call.end(cause);
    };
    const destroySocket = (): void =>
      this.#transport.destroy(() => {
        this.#transport.close();
        endCalls();
      });
    if (this.#retainCount === 0) destroySocket();
    else {
      this.#onReleased = destroySocket;
      this.clock.nextTurn(endCalls);
    }
  }

  get isRetained(): boolean {
    return this.#retainCount > 0;
  }

  /** Keeps the socket open, even after {@link destroy}, until the returned function has been called once. */
  retainSocket(): () => void {
    this.#retainCount++;
    return () => {
      if (--this.#retainCount === 0) this.#onReleased?.();
    };
  }

  /** Closes the connection once its unary calls have finished. Streams fail at once, so that they reopen elsewhere. */
  drain(cause: CallFailure): void {
    this.#onClose = undefined;
    this.#closeCause ??= cause;
    this.#closeChannel();
    for (const call of [...this.#calls]) if (call instanceof CallbackStream) call.end(cause);
  }

  /** Closes the connection because the client is closing. Open calls fail. */
  close(): void {
    this.#onClose = undefined;
    this.destroy(new CallFailure(grpcStatus.canceled, "the client is closed", "sent"));
  }

  #onDisconnect(reason: string): void {
    const text = `connection to ${this.address.url} lost: ${reason}`;
    this.#closeCause ??= new CallFailure(grpcStatus.unavailable, text, "sent");
    // grpc-js is in the middle of a state change and must not be reentered.
    queueMicrotask(() => this.#closeChannel());
  }

  /** Calls that have reached the socket continue. */
  #closeChannel(): void {
    this.#transport.close();
    this.#reportClose();
  }

  #reportClose(): void {
    const onClose = this.#onClose;
    this.#onClose = undefined;
    onClose?.(this.#closeCause!);
  }

  #notSent(): CallFailure {
    const cause = this.#closeCause!;
    return new CallFailure(grpcStatus.unavailable, cause.message, "unsent", cause);
  }

  /** Replaces grpc-js's generic transport error with the reason why the connection closed. */
  #withCloseCause(failure: CallFailure): CallFailure {
    const cause = this.#closeCause;
    if (cause === undefined || failure.progress === "answered") return failure;
    if (failure.status !== grpcStatus.unavailable && !(failure instanceof LocalFailure)) return failure;
    return new CallFailure(cause.status, cause.message, failure.progress, cause);
  }

  #add(call: OpenCall): void {
    this.#calls.add(call);
    if (this.#watchdog !== undefined) return;
    // Liveness is checked only while calls are open. Data that arrived earlier does not count.
    this.#quietSinceMs = this.clock.nowMs();
    this.#lastBytesRead = this.#transport.bytesRead;
    this.#tickMs = this.#quietSinceMs;
    this.#watchdog = repeat(this.clock, Math.min(250, this.#options.probeAfterMs / 4), () => this.#checkLiveness());
  }

  #remove(call: OpenCall): void {
    this.#calls.delete(call);
    if (this.#calls.size > 0) return;
    this.#watchdog?.cancel();
    this.#watchdog = undefined;
  }

  /** A half-open connection reports no error. It can be detected only by the absence of data. */
  #checkLiveness(): void {
    const now = this.clock.nowMs();
    const sinceTickMs = now - this.#tickMs;
    const { bytesRead } = this.#transport;
    if (bytesRead !== this.#lastBytesRead) this.#aliveMs = Math.max(this.#aliveMs, this.#previousTickMs);
    this.#previousTickMs = this.#tickMs;
    this.#tickMs = now;
    // After an event loop stall, responses may be waiting unread in the socket, so the stall does not count.
    if (bytesRead !== this.#lastBytesRead || sinceTickMs > this.#options.probeAfterMs) {
      this.#lastBytesRead = bytesRead;
      this.#quietSinceMs = now;
      return;
    }
    const quietMs = now - this.#quietSinceMs;
    if (quietMs >= this.#options.deadAfterMs) {
      const text = `connection to ${this.address.url} lost: no data received for ${Math.round(quietMs)} ms`;
      this.destroy(new LivenessFailure(text));
    } else if (quietMs >= this.#options.probeAfterMs && !this.#isProbing) {
      this.#isProbing = true;
      // A call instead of an HTTP/2 ping, because etcd closes connections that ping more often than every 5 s. Its
      // result is ignored: any response increases `bytesRead`.
      this.unary(probePath, emptyMessage, { timeoutMs: this.#options.deadAfterMs })
        .catch(() => undefined)
        .finally(() => {
          this.#isProbing = false;
        });
    }
  }
}
