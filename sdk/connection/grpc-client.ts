// Makes calls on a channel through nice-grpc and the user's middleware. Messages are passed in and out as bytes, and
// every error becomes a CallFailure. This module and dialer.ts load the gRPC packages, so they are imported on demand.
import {
  type CallOptions,
  type Channel,
  type ClientMiddleware,
  createClientFactory,
  ClientError as GrpcError,
  Metadata as GrpcMetadata,
} from "nice-grpc";
import { onAbort, raceAbort } from "../internal/abort.ts";
import { bindContext } from "../internal/async-context.ts";
import { type Clock, nextIoTurn } from "../internal/clock.ts";
import {
  ackDelayShare,
  type Connect,
  type Headers,
  type PendingCall,
  type Transport,
  type UnaryRequest,
} from "../internal/transport.ts";
import type { Address } from "./address.ts";
import type { ConnectionOptions, MessageTypes } from "./connection-options.ts";
import { type Dialed, dial } from "./dialer.ts";
import { GetBatcher } from "./get-batcher.ts";
import { CallFailure, classifyStatus, grpcStatus, LocalFailure, ProxyFailure } from "./grpc-status.ts";
import { maxPipelineMessageBytes, Pipeline, pipelinePath } from "./pipeline.ts";
import { readTls } from "./tls-source.ts";
import { bypassTracers, isTraced } from "./untraced-call.ts";

export async function connect(
  address: Address,
  options: ConnectionOptions,
  ...[signal, onDisconnect]: Parameters<Connect>
): Promise<Transport> {
  const tls = address.isTls ? await raceAbort(readTls(options.tls, options), signal) : undefined;
  return new GrpcClient(await dial(address, options, tls, signal, onDisconnect), address.url, options);
}

/** What happened to one call below the middleware, which may call `next` any number of times and replace errors. */
interface CallRecord {
  readonly url: string;
  readonly areRefusalsDefinite: Dialed["areRefusalsDefinite"];
  attempts: number;
  failure: CallFailure | undefined;
  /** Offers an attempt to the pipeline. Resolves to the response, or to `undefined` if it needs a stream of its own. */
  pipeline?: (request: unknown, options: CallOptions) => Promise<unknown>;
  /** Middleware may retry with another signal, but the caller may have been told that nothing was sent. */
  isCanceled?: boolean;
  /** The latest attempt that was offered to the pipeline. */
  pipelined?: PendingCall<unknown>;
  /** Called when an attempt gets a stream of its own, and with the response headers and trailers of that stream. */
  readonly observer?: { onSent(): void; onMetadata(metadata: GrpcMetadata): void } | undefined;
}

const recordOption = "quorateCallRecord";
type RecordOption = { readonly [recordOption]?: CallRecord };

/**
 * nice-grpc wraps only the errors of its own copy of grpc-js. If the application depends on another version of grpc-js,
 * npm may give that copy to nice-grpc, and the errors of our channel arrive unwrapped.
 */
function toGrpcError(error: unknown, path: string): unknown {
  const { code, details, metadata } = (error ?? {}) as { code?: unknown; details?: unknown; metadata?: unknown };
  const isStatus = typeof code === "number" && typeof details === "string" && metadata !== undefined;
  return isStatus ? new GrpcError(path, code, details) : error;
}

const abortError = (): Error => new DOMException("The operation has been aborted", "AbortError");

/** Runs below the user's middleware, and fills in the {@link CallRecord}. */
const recorder: ClientMiddleware<RecordOption> = async function* (call, options) {
  const record = options[recordOption];
  if (record === undefined) throw new Error("middleware must pass its options to call.next()");
  if (record.isCanceled) throw abortError();
  let trailers: GrpcMetadata | undefined;
  const onTrailer = bindContext((received: GrpcMetadata): void => {
    trailers = received;
    record.observer?.onMetadata(received);
    options.onTrailer?.(received);
  });
  record.attempts += 1;
  if (record.pipeline !== undefined) {
    const response = await record.pipeline(call.request, options).catch((failure: unknown) => {
      if (!(failure instanceof CallFailure)) throw failure;
      if (options.signal?.aborted) throw abortError();
      record.failure = failure;
      options.onTrailer?.(GrpcMetadata());
      throw new GrpcError(call.method.path, failure.status, failure.message);
    });
    if (response !== undefined) {
      options.onHeader?.(GrpcMetadata());
      options.onTrailer?.(GrpcMetadata());
      return response as never;
    }
  }
  const onHeader = (received: GrpcMetadata): void => {
    record.observer?.onMetadata(received);
    options.onHeader?.(received);
  };
  try {
    record.observer?.onSent();
    return yield* call.next(call.request, { ...options, onHeader, onTrailer });
  } catch (thrown) {
    const error = toGrpcError(thrown, call.method.path);
    if (error instanceof GrpcError) {
      const hasServerTrailers = trailers?.get("content-type")?.startsWith("application/grpc") ?? false;
      const { code, details } = error;
      const isRefusalDefinite = record.areRefusalsDefinite;
      const status = { code, details, hasServerTrailers, isRefusalDefinite, isStream: call.responseStream };
      record.failure = classifyStatus(status, record.url);
    }
    throw error;
  }
};

/** Returns a view of `channel` that works around two gaps in how grpc-js handles malformed responses. */
function withResponseChecks(channel: Channel, isStream: boolean): Channel {
  const createCall: Channel["createCall"] = (...args) => {
    const call = channel.createCall(...args);
    const start = call.start.bind(call);
    call.start = (metadata, listener) =>
      start(metadata, {
        onReceiveMetadata: (headers) => listener.onReceiveMetadata(headers),
        onReceiveMessage(message) {
          listener.onReceiveMessage(message);
          // grpc-js reads only one message of a unary response, so a second one would hold back the status forever.
          if (!isStream) call.startRead();
        },
        // grpc-js reports a message that it has no decompressor for as a status without a code or details.
        onReceiveStatus: (status) =>
          listener.onReceiveStatus(status.code === undefined ? { ...status, ...unsupportedEncoding } : status),
      });
    return call;
  };
  return Object.create(channel, { createCall: { value: createCall } });
}

const unsupportedEncoding = {
  code: grpcStatus.internal,
  details: "Response uses an unsupported grpc-encoding (supported: gzip, deflate)",
};

function failureOf({ attempts, failure }: CallRecord, error: unknown, isStream: boolean): CallFailure {
  // A proxy's error never claims that the call was not applied.
  if (failure instanceof ProxyFailure) return failure;
  // If middleware retried a unary call, the last status does not show whether an earlier attempt was applied.
  if (failure !== undefined && (attempts === 1 || isStream || failure.progress === "sent")) return failure;
  return new LocalFailure(error, attempts === 0 ? "unsent" : "sent");
}

const asBytes = {
  encode: (message: unknown) => ({ finish: () => message as Uint8Array }),
  decode: (bytes: Uint8Array): unknown => bytes,
};
const rawTypes: MessageTypes = { request: asBytes, response: asBytes };

interface Stub {
  readonly types: MessageTypes;
  readonly invoke: (request: unknown, options: CallOptions & RecordOption) => unknown;
}

/** The gRPC proxy forwards any path that its clients send, so the stub cache needs a bound. */
const maxStubs = 128;
/** grpc-js is limited by the CPU long before this. More streams would only make each event loop iteration longer. */
const maxStreamsWithoutPipeline = 512;

/**
 * Asks a member to send the response headers early if the call is slow. A member that does so repeats the header in every
 * response (`server/transport/grpc/grpc-request.ts`).
 */
const ackHeader = "quorate-ack-after";

class GrpcClient implements Transport {
  readonly isDirect: boolean;
  readonly #dialed: Dialed;
  readonly #clock: Clock;
  readonly #url: string;
  readonly #middleware: readonly ClientMiddleware[];
  readonly #messageTypes: ConnectionOptions["messageTypes"];
  readonly #unaryStubs = new Map<string, Stub>();
  readonly #streamStubs = new Map<string, Stub>();
  readonly #pipeline: Pipeline | undefined;
  readonly #batcher: GetBatcher | undefined;
  readonly #ackMetadata: Headers;
  #hasAcks = false;

  constructor(dialed: Dialed, url: string, options: ConnectionOptions) {
    const { isDirect } = dialed;
    const { clock, middleware = [], messageTypes, pipeline = !isTraced() } = options;
    this.#dialed = dialed;
    this.#clock = clock;
    this.#url = url;
    this.#middleware = middleware;
    // Without middleware nothing reads the messages here, so they stay encoded.
    this.#messageTypes = middleware.length === 0 ? undefined : messageTypes;
    this.isDirect = isDirect;
    this.#ackMetadata = isDirect ? {} : { [ackHeader]: grpcTimeout(options.deadAfterMs * ackDelayShare) };
    // A proxy routes, limits and times out whole streams. It would also keep all calls on a member that hangs.
    this.#pipeline = pipeline && isDirect ? this.#openPipeline(options) : undefined;
    // Middleware must see each get as the call that it is.
    if (pipeline && !isDirect && middleware.length === 0)
      this.#batcher = new GetBatcher(this.#invoke, { nowMs: () => clock.nowMs(), nextTurn: nextIoTurn });
  }

  #openPipeline({ clock, channelOptions = {}, ...options }: ConnectionOptions): Pipeline | undefined {
    const limitOf = (value: unknown): number => (typeof value === "number" && value >= 0 ? value : Infinity);
    const maxReceiveBytes = limitOf(channelOptions["grpc.max_receive_message_length"] ?? options.maxReceiveBytes);
    const maxSendBytes = limitOf(channelOptions["grpc.max_send_message_length"]);
    if (Math.min(maxReceiveBytes, maxSendBytes) < maxPipelineMessageBytes) return undefined;
    // Middleware sees the calls, not the stream that carries them.
    const stub = this.#createStub([], pipelinePath, true, rawTypes);
    return new Pipeline({
      start: (messages, signal) => this.#stream(stub, messages, { signal }),
      clock: { nowMs: () => clock.nowMs(), nextTurn: nextIoTurn },
      url: this.#url,
      maxReceiveBytes,
    });
  }

  get watchBytesRead(): number {
    return this.#dialed.responses?.watchBytes ?? 0;
  }

  get bytesRead(): number {
    const { socket, responses } = this.#dialed;
    // A proxy sends frames of its own, such as a WINDOW_UPDATE for each watch probe, even if its member hangs.
    return this.isDirect || responses === undefined ? socket.bytesRead : responses.bytes;
  }

  get socketBytesRead(): number {
    return this.#dialed.socket.bytesRead;
  }

  get maxStreams(): number {
    const limit = this.#dialed.maxStreams();
    return this.#pipeline?.isOpen ? limit : Math.min(limit, maxStreamsWithoutPipeline);
  }

  close(): void {
    this.#pipeline?.close();
    this.#batcher?.close();
    this.#dialed.channel.close();
  }

  destroy(onClosed: () => void): void {
    if (this.#dialed.socket.destroyed) this.#clock.nextTurn(onClosed);
    else this.#dialed.socket.once("close", onClosed).destroy();
  }

  isPipelined(path: string): boolean {
    return this.#pipeline?.offers(path) ?? false;
  }

  unary(request: UnaryRequest): PendingCall {
    if (request.isBatchable && this.#batcher !== undefined) return this.#batcher.get(request);
    // With middleware, the innermost one offers each attempt to the pipeline.
    if (this.#pipeline === undefined || this.#messageTypes !== undefined) return this.#invoke(request);
    return this.#pipeline.unary(request, this.#invoke);
  }

  /** Makes a call through nice-grpc. */
  readonly #invoke = (request: UnaryRequest): PendingCall => {
    const controller = new AbortController();
    let sentMs: number | undefined;
    const observer = {
      onSent: (): void => {
        sentMs = this.#clock.nowMs();
      },
      onMetadata: (metadata: GrpcMetadata): void => {
        sentMs = undefined;
        this.#hasAcks ||= metadata.has(ackHeader);
      },
    };
    const record = this.#createRecord(observer);
    const cancel = (): "sent" | "unsent" => {
      controller.abort();
      const progress = record.attempts === 1 ? (record.pipelined?.cancel() ?? "sent") : "sent";
      record.isCanceled = true;
      return progress;
    };
    const unacknowledgedSinceMs = (): number | undefined => (this.#hasAcks ? sentMs : undefined);
    return { response: this.#unary(request, record, controller.signal), cancel, unacknowledgedSinceMs };
  };

  async #unary(request: UnaryRequest, record: CallRecord, signal: AbortSignal): Promise<Uint8Array> {
    const { types, invoke } = this.#stub(request.path, false);
    const pipeline = this.#messageTypes === undefined ? undefined : this.#pipeline;
    if (pipeline !== undefined) {
      record.pipeline = async (message, options) => {
        const metadata = pipelinedMetadataOf(options, request.timeoutMs);
        if (metadata === undefined) return undefined;
        const call = pipeline.unary({ ...request, message: types.request.encode(message).finish(), metadata }, decline);
        record.pipelined = call;
        const stops = [signal, options.signal].map((source) => onAbort(source, () => call.cancel()));
        const response = await call.response.finally(() => {
          for (const stop of stops) stop();
        });
        return response && types.response.decode(response);
      };
    }
    try {
      // nice-grpc has no deadline option, so the header is set directly.
      const timeout = grpcTimeout(request.timeoutMs);
      const metadata = GrpcMetadata({ ...request.metadata, ...this.#ackMetadata, "grpc-timeout": timeout });
      const response = await invoke(types.request.decode(request.message), {
        metadata,
        signal,
        [recordOption]: record,
      });
      return types.response.encode(response).finish();
    } catch (error) {
      throw failureOf(record, error, false);
    }
  }

  stream(path: string, messages: AsyncIterable<Uint8Array>, headers: Headers, signal: AbortSignal) {
    // The lease would be bound to the proxy's connection, whose loss says nothing about this process.
    if (path === bindPath && !this.isDirect) {
      const failure = new CallFailure(grpcStatus.unimplemented, "the endpoint is etcd or an HTTP/2 proxy", "answered");
      return { next: () => Promise.reject(failure) };
    }
    return this.#stream(this.#stub(path, true), messages, { signal }, headers);
  }

  async *#stream(
    { types, invoke }: Stub,
    messages: AsyncIterable<Uint8Array>,
    callOptions: CallOptions,
    headers: Headers = {},
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const record = this.#createRecord();
    try {
      const options = { ...callOptions, metadata: GrpcMetadata(headers), [recordOption]: record };
      const responses = invoke(types === rawTypes ? messages : decodeEach(messages, types), options);
      for await (const response of responses as AsyncIterable<unknown>) yield types.response.encode(response).finish();
    } catch (error) {
      throw failureOf(record, error, true);
    }
  }

  #createRecord(observer?: CallRecord["observer"]): CallRecord {
    return {
      url: this.#url,
      areRefusalsDefinite: this.#dialed.areRefusalsDefinite,
      attempts: 0,
      failure: undefined,
      observer,
    };
  }

  #stub(path: string, isStream: boolean): Stub {
    const stubs = isStream ? this.#streamStubs : this.#unaryStubs;
    const cached = stubs.get(path);
    if (cached !== undefined) return cached;
    const stub = this.#createStub(this.#middleware, path, isStream, this.#messageTypes?.get(path) ?? rawTypes);
    if (stubs.size < maxStubs) stubs.set(path, stub);
    return stub;
  }

  #createStub(middleware: readonly ClientMiddleware[], path: string, isStream: boolean, types: MessageTypes): Stub {
    const method = {
      path,
      requestStream: isStream,
      responseStream: isStream,
      requestSerialize: (message: unknown) => types.request.encode(message).finish(),
      requestDeserialize: (bytes: Uint8Array) => types.request.decode(bytes),
      responseSerialize: (message: unknown) => types.response.encode(message).finish(),
      responseDeserialize: (bytes: Uint8Array) => types.response.decode(bytes),
      options: {},
    };
    const channel = withResponseChecks(this.#dialed.channel, isStream);
    const sender = isTraced() ? createClientFactory().use(bypassTracers(channel, types)) : createClientFactory();
    // nice-grpc runs the middleware that was added last first.
    const factory = middleware.reduceRight((inner, next) => inner.use(next), sender.use(recorder));
    return { types, invoke: factory.create({ method }, channel).method as Stub["invoke"] };
  }
}

/** A lease must be bound to the client's own connection. */
const bindPath = "/quoratepb.LeaseBinding/Bind";

const decline = (): PendingCall<undefined> => ({ response: Promise.resolve(undefined), cancel: () => "sent" });

/** Returns the metadata that middleware has left, or `undefined` if a pipeline cannot carry it. */
function pipelinedMetadataOf(options: CallOptions, timeoutMs: number): Headers | undefined {
  const metadata: { [name: string]: string } = {};
  for (const [name, [value, ...others]] of options.metadata ?? []) {
    if (typeof value !== "string" || others.length > 0) return undefined;
    if (name !== "grpc-timeout") metadata[name] = value;
    else if (value !== grpcTimeout(timeoutMs)) return undefined;
  }
  return metadata;
}

async function* decodeEach(messages: AsyncIterable<Uint8Array>, types: MessageTypes): AsyncGenerator<unknown> {
  for await (const message of messages) yield types.request.decode(message);
}

/** Formats a `grpc-timeout` header, which allows at most eight digits and a unit. */
function grpcTimeout(timeoutMs: number): string {
  const ms = Math.max(1, Math.ceil(timeoutMs));
  return ms <= 99_999_999 ? `${ms}m` : `${Math.min(99_999_999, Math.ceil(ms / 1000))}S`;
}
