// One HTTP/2 connection to one member, and gRPC calls on it. It knows nothing of
// retries, of other members or of what the messages mean; it says how far a failed call came, which the rest builds on.
//
// Built on node:http2 itself: what must be known here (was the stream refused, did any byte arrive, may the process
// end) is out of reach behind a general gRPC client. See DESIGN.md.
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect as connectHttp2,
  constants,
  type OutgoingHttpHeaders,
} from "node:http2";
import type { Socket } from "node:net";
import { setImmediate as afterReading } from "node:timers/promises";
import { monotonicMs, onAbort } from "../internal/abort.ts";
import { maxTimerMs } from "../internal/sleep.ts";
import type { TlsSource } from "../options.ts";
import type { Address } from "./address.ts";
import { Call, type StreamHandlers } from "./call.ts";
import { closedEarlyError, explainConnectFailure, explainGoaway } from "./connect-failure.ts";
import { CallFailure, grpcStatus, SilenceFailure } from "./grpc-status.ts";
import { currentTls, openSocket } from "./socket.ts";

export interface ConnectionOptions {
  readonly tls: TlsSource | undefined;
  readonly connectTimeoutMs: number;
  /** Silence, while calls are open, after which the member is asked for a sign of life. */
  readonly probeAfterMs: number;
  /** Silence after which the connection is taken for dead. */
  readonly deadAfterMs: number;
  readonly messageBytesMax: number;
}

export type Metadata = { readonly [name: string]: string };

export interface UnaryOptions {
  readonly metadata?: Metadata;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** A call in both directions that stays open. */
export interface StreamCall {
  /** Sends messages, all in one piece; does nothing once the call has ended. */
  write(...messages: readonly Uint8Array[]): void;
  /** Says that no more messages will be sent. */
  endWriting(): void;
  /** Stops receiving until `resume`; what the window still lets through arrives nevertheless. */
  pause(): void;
  resume(): void;
  /** Ends the call from this side; `onEnd` is not called any more. */
  cancel(): void;
}

export const userAgent = "quorate-sdk/0.2.0";
const probePath = "/grpc.health.v1.Health/Check";
const windowBytes = 4 * 1024 * 1024;
const none = new Uint8Array(0);

export class Connection {
  readonly address: Address;
  readonly #session: ClientHttp2Session;
  readonly #socket: Socket;
  readonly #options: ConnectionOptions;
  readonly #onClose: (cause: CallFailure) => void;
  #openCalls = 0;
  readonly #streams = new Set<Call>();
  /** Highest stream id that the server will still process, once it has said goodbye. */
  #goawayLastId: number | undefined;
  #destroyCause: CallFailure | undefined;
  #isReported = false;
  #watchdog: NodeJS.Timeout | undefined;
  #bytesSeen = 0;
  #heardMs = monotonicMs();
  /**
   * The member was there at this time or later. Never the time at which something was read: it may have lain in the socket for as
   * long as this process stood still. Unlike `#heardMs` it is not moved by silence that nobody minds.
   */
  #aliveMs = monotonicMs();
  #tickMs = 0;
  /** What the next tick finds has come after this, the tick before the last: the socket was read between those two. */
  #readAfterMs = 0;
  #isProbing = false;

  private constructor(
    address: Address,
    session: ClientHttp2Session,
    socket: Socket,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
  ) {
    this.address = address;
    this.#session = session;
    this.#socket = socket;
    this.#options = options;
    this.#onClose = onClose;
    session.on("error", (error) => this.#noteCause(error));
    session.on("goaway", (code, lastStreamId, reason) => {
      this.#goawayLastId = Math.min(lastStreamId, this.#goawayLastId ?? lastStreamId);
      this.#noteCause(new Error(explainGoaway(code, reason)));
      this.#report();
    });
    session.on("close", () => this.#report());
  }

  /**
   * Connects and waits for the server's HTTP/2 settings, so that what answers is known to speak HTTP/2.
   * `onClose` is called once when no new call may be made on it. Rejects with a {@link CallFailure}.
   */
  static async open(
    address: Address,
    options: ConnectionOptions,
    onClose: (cause: CallFailure) => void,
    signal?: AbortSignal,
  ): Promise<Connection> {
    const tls = address.isTls ? await currentTls(address, options, signal) : undefined;
    return new Promise((resolve, reject) => {
      const socket = openSocket(address, tls);
      // Nothing keeps the process alive by itself; whoever waits for an answer holds it (process-ref.ts).
      socket.unref();
      const session = connectHttp2(`${address.isTls ? "https" : "http"}://${address.authority}`, {
        createConnection: () => socket,
        settings: { enablePush: false, initialWindowSize: windowBytes },
        maxSessionMemory: 1024,
      });
      let stopListening = (): void => undefined;
      const settle = (): void => {
        clearTimeout(timer);
        stopListening();
        session.removeListener("error", fail);
        session.removeListener("close", onClosed);
        session.removeListener("remoteSettings", onSettings);
        socket.removeListener("error", fail);
      };
      const fail = (cause: Error): void => {
        settle();
        session.on("error", () => undefined);
        socket.on("error", () => undefined);
        session.destroy();
        socket.destroy();
        const text = `${address.url}: ${explainConnectFailure(cause, address, tls)}`;
        reject(new CallFailure(grpcStatus.unavailable, text, "unsent", cause));
      };
      const onClosed = (): void => fail(closedEarlyError());
      const onSettings = (): void => {
        settle();
        session.setLocalWindowSize(windowBytes * 4);
        resolve(new Connection(address, session, socket, options, onClose));
      };
      const onTimeout = (): void => fail(new Error(`no answer within ${options.connectTimeoutMs} ms`));
      const timer = setTimeout(onTimeout, Math.min(options.connectTimeoutMs, maxTimerMs));
      timer.unref();
      session.on("error", fail);
      session.on("close", onClosed);
      session.on("remoteSettings", onSettings);
      socket.on("error", fail);
      stopListening = onAbort(signal, () => fail(new Error("given up")));
    });
  }

  /** False once the other side said goodbye or the connection broke: calls in flight may still end well, new ones fail. */
  get isUsable(): boolean {
    return !this.#session.closed && !this.#session.destroyed && this.#goawayLastId === undefined;
  }

  /** One request, one response. Rejects with a {@link CallFailure}. */
  unary(path: string, message: Uint8Array, options: UnaryOptions): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const sentMs = monotonicMs();
      let response: Uint8Array | undefined;
      let stopListening = (): void => undefined;
      const onMessage = (received: Uint8Array): void => {
        response = received;
      };
      const onEnd = (failure: CallFailure | undefined): void => {
        clearTimeout(timer);
        stopListening();
        if (failure === undefined) this.#aliveMs = Math.max(this.#aliveMs, sentMs);
        if (failure !== undefined) reject(failure);
        else if (response !== undefined) resolve(response);
        else reject(new CallFailure(grpcStatus.internal, "the answer holds no message", "sent"));
      };
      const call = this.#start(path, options.metadata, options.timeoutMs, { onMessage, onEnd });
      const onTimeout = (): void => {
        const text = `no answer within ${Math.round(options.timeoutMs)} ms`;
        call.abandon(new CallFailure(grpcStatus.deadlineExceeded, text, "sent"));
      };
      const timer = setTimeout(onTimeout, Math.min(options.timeoutMs, maxTimerMs));
      timer.unref();
      stopListening = onAbort(options.signal, () => {
        call.abandon(new CallFailure(grpcStatus.canceled, "given up by the caller", "sent"));
      });
      call.end(message);
    });
  }

  /** True when so little was heard lately that the connection may have been dropped on the way without a word. */
  get isSilent(): boolean {
    return monotonicMs() - this.#aliveMs >= this.#options.probeAfterMs;
  }

  /**
   * Waits for a sign of life: for what must not be sent into the void, since it could not be sent again. Without one the
   * connection is given up. Rejects with a {@link CallFailure} that says `unsent`.
   */
  async prove(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const endMs = monotonicMs() + timeoutMs;
    // Bytes of another call will do, but only the second time: the first ones may have lain in the socket since long before.
    if ((await this.#probe(timeoutMs, signal)) === "bytes")
      await this.#probe(Math.max(1, endMs - monotonicMs()), signal);
  }

  /** What came after the member was asked for a sign of life. Rejects like {@link prove}. */
  async #probe(timeoutMs: number, signal: AbortSignal | undefined): Promise<"answer" | "bytes"> {
    const sentMs = monotonicMs();
    const bytesBefore = this.#socket.bytesRead;
    const patienceMs = this.#options.deadAfterMs - this.#options.probeAfterMs;
    try {
      await this.unary(probePath, none, { timeoutMs: Math.min(timeoutMs, patienceMs), signal });
      return "answer";
    } catch (error) {
      const { status, message, progress } = error as CallFailure;
      if (progress === "answered") return "answer";
      if (status !== grpcStatus.deadlineExceeded || timeoutMs <= patienceMs) {
        throw new CallFailure(status, message, "unsent", error);
      }
      // After a stall timers come first, and the answer may be there.
      await afterReading();
      if (this.#socket.bytesRead !== bytesBefore) return "bytes";
      const silentMs = Math.round(monotonicMs() - sentMs);
      const text = `connection to ${this.address.url} lost: no sign of life within ${silentMs} ms after a silence`;
      const silence = new SilenceFailure(text);
      this.destroy(silence);
      throw new CallFailure(silence.status, text, "unsent", silence);
    }
  }

  /** A call that stays open in both directions, without a deadline. */
  stream(path: string, metadata: Metadata, handlers: StreamHandlers): StreamCall {
    const call = this.#start(path, metadata, undefined, {
      onMessage: handlers.onMessage,
      onEnd: (failure) => {
        this.#streams.delete(call);
        handlers.onEnd(failure);
      },
    });
    this.#streams.add(call);
    return {
      write: (...messages) => call.write(messages),
      endWriting: () => call.endWriting(),
      pause: () => call.pause(),
      resume: () => call.resume(),
      cancel: () => {
        this.#streams.delete(call);
        call.cancel();
      },
    };
  }

  /** Breaks the connection; every open call fails with `cause`. */
  destroy(cause: CallFailure): void {
    this.#destroyCause ??= cause;
    // Who hears an answer may close the client at once, while Node still reads what came with it. Streams that end with any
    // other code are then freed under its hands (seen in Node 20): the process is killed some time later. `null`: no error.
    this.#session.destroy(null!, constants.NGHTTP2_CANCEL);
    this.#socket.destroy();
  }

  /** Takes no new calls and closes when those that are open have ended. Streams are ended now, so that they go elsewhere. */
  retire(cause: CallFailure): void {
    this.#isReported = true;
    this.#destroyCause ??= cause;
    this.#session.close();
    for (const call of [...this.#streams]) call.abandon(cause);
  }

  /** Closes for good. Open calls fail. */
  close(): void {
    this.#isReported = true;
    this.destroy(new CallFailure(grpcStatus.canceled, "the client was closed", "sent"));
  }

  #noteCause(error: Error): void {
    const text = `connection to ${this.address.url} lost: ${error.message}`;
    this.#destroyCause ??= new CallFailure(grpcStatus.unavailable, text, "sent", error);
  }

  #report(): void {
    if (this.#isReported) return;
    this.#isReported = true;
    this.#noteCause(new Error("closed by the other side"));
    this.#onClose(this.#destroyCause!);
  }

  #start(path: string, metadata: Metadata | undefined, timeoutMs: number | undefined, handlers: StreamHandlers): Call {
    const headers: OutgoingHttpHeaders = {
      ":method": "POST",
      ":path": path,
      te: "trailers",
      "content-type": "application/grpc",
      "user-agent": userAgent,
      ...metadata,
    };
    if (timeoutMs !== undefined) headers["grpc-timeout"] = grpcTimeout(timeoutMs);
    let stream: ClientHttp2Stream | undefined;
    let cause: unknown;
    try {
      stream = this.isUsable ? this.#session.request(headers) : undefined;
    } catch (error) {
      // The session closed between the check and the request: nothing was sent.
      cause = error;
    }
    const onReleased = (): void => {
      if (stream !== undefined) this.#callEnded();
    };
    const call = new Call(stream, this.#options.messageBytesMax, handlers, onReleased);
    if (stream === undefined) {
      queueMicrotask(() => {
        const text = `the connection to ${this.address.url} is closed`;
        call.abandon(new CallFailure(grpcStatus.unavailable, text, "unsent", cause ?? this.#destroyCause));
      });
      return call;
    }
    this.#callStarted();
    call.attach((error) => this.#failureOf(stream, error));
    return call;
  }

  /** What a stream that ended without a status means. */
  #failureOf(stream: ClientHttp2Stream, error: Error | undefined): CallFailure {
    const isRefused = stream.rstCode === constants.NGHTTP2_REFUSED_STREAM;
    // After GOAWAY the server promises to have ignored every stream above the id that it named (RFC 9113, 6.8).
    const isBeyondGoaway = this.#goawayLastId !== undefined && (stream.id ?? Infinity) > this.#goawayLastId;
    const progress = isRefused || isBeyondGoaway || stream.id === undefined ? "unsent" : "sent";
    const cause = this.#destroyCause ?? error;
    if (isRefused) return new CallFailure(grpcStatus.unavailable, "the member refused the call", progress, cause);
    if (cause instanceof CallFailure) return new CallFailure(cause.status, cause.message, progress, cause);
    const isClosed = stream.rstCode === constants.NGHTTP2_CANCEL;
    const why = error?.message ?? (isClosed ? "the connection was closed" : `HTTP/2 code ${stream.rstCode}`);
    return new CallFailure(grpcStatus.unavailable, `call to ${this.address.url} broken off: ${why}`, progress, cause);
  }

  #callStarted(): void {
    this.#openCalls += 1;
    if (this.#watchdog !== undefined) return;
    // Silence counts only while somebody waits for something, and what came before is no sign of life now.
    this.#heardMs = monotonicMs();
    this.#bytesSeen = this.#socket.bytesRead;
    this.#tickMs = this.#heardMs;
    this.#watchdog = setInterval(() => this.#watch(), Math.min(250, this.#options.probeAfterMs / 4));
    this.#watchdog.unref();
  }

  #callEnded(): void {
    this.#openCalls -= 1;
    if (this.#openCalls > 0 || this.#watchdog === undefined) return;
    clearInterval(this.#watchdog);
    this.#watchdog = undefined;
  }

  /** Half-open connections never report an error: only silence gives them away. */
  #watch(): void {
    const now = monotonicMs();
    const lateMs = now - this.#tickMs;
    const bytesRead = this.#socket.bytesRead;
    if (bytesRead !== this.#bytesSeen) this.#aliveMs = Math.max(this.#aliveMs, this.#readAfterMs);
    this.#readAfterMs = this.#tickMs;
    this.#tickMs = now;
    // After a stall of our own event loop the answers may lie unread in the socket: that silence is our own.
    if (bytesRead !== this.#bytesSeen || lateMs > this.#options.probeAfterMs) {
      this.#bytesSeen = bytesRead;
      this.#heardMs = now;
      return;
    }
    const silentMs = now - this.#heardMs;
    if (silentMs >= this.#options.deadAfterMs) {
      const text = `connection to ${this.address.url} lost: not a byte for ${Math.round(silentMs)} ms`;
      this.destroy(new SilenceFailure(text));
    } else if (silentMs >= this.#options.probeAfterMs && !this.#isProbing) {
      this.#isProbing = true;
      // A call rather than an HTTP/2 ping: etcd ends connections that ping more often than every 5 s.
      this.unary(probePath, none, { timeoutMs: this.#options.deadAfterMs })
        .catch(() => undefined) // Whatever it says, that bytes came is what counts, and those are counted above.
        .finally(() => {
          this.#isProbing = false;
        });
    }
  }
}

/** gRPC allows eight digits and a unit. */
function grpcTimeout(timeoutMs: number): string {
  const ms = Math.max(1, Math.ceil(timeoutMs));
  return ms <= 99_999_999 ? `${ms}m` : `${Math.min(99_999_999, Math.ceil(ms / 1000))}S`;
}
