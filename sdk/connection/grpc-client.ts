// Makes calls on a channel. If there is middleware, they go through nice-grpc. Messages are passed in and
// out as bytes, and every error becomes a CallFailure. This module loads the gRPC packages, so it is imported on demand.
import type { StatusObject } from "@grpc/grpc-js";
// The package's index would also load its server, which delays the first connection.
import { createClientFactory } from "nice-grpc/lib/client/ClientFactory.js";
import {
  type CallOptions,
  type ClientMiddleware,
  ClientError as GrpcError,
  Metadata as GrpcMetadata,
} from "nice-grpc-common";
import { onAbort, raceAbort } from "../../lib/async/abort.ts";
import { bindContext } from "../../lib/async/bind-context.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { nextIoTurn } from "../../lib/time/global-clock.ts";
import {
  ackDelayShare,
  type Connect,
  type Headers,
  type PendingCall,
  type Transport,
  type UnaryRequest,
} from "../internal/transport.ts";
import type { Address } from "./address.ts";
import { ackHeader, type CallObserver, ChannelCaller, withCode } from "./channel-caller.ts";
import type { ConnectionOptions, MessageTypes } from "./connection-options.ts";
import { type Dialed, dial } from "./dialer.ts";
import { GetBatcher } from "./get-batcher.ts";
import { CallFailure, grpcStatus, LocalFailure, ProxyFailure } from "./grpc-status.ts";
import { maxPipelineMessageBytes, Pipeline, pipelinePath } from "./pipeline.ts";
import { readTls } from "./tls-source.ts";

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
  /** Makes an attempt of a unary call. */
  readonly send?: (request: unknown, options: CallOptions) => Promise<unknown>;
  readonly caller: ChannelCaller;
  attempts: number;
  failure?: CallFailure;
  /** Middleware may retry with another signal, but the caller may have been told that nothing was sent. */
  isCanceled?: boolean;
  /** The latest attempt of a unary call. */
  latest?: PendingCall;
  /** A response that middleware has not seen, because it could not be decoded. */
  undecodable?: Uint8Array;
}

const recordOption = "quorateCallRecord";
type RecordOption = { readonly [recordOption]?: CallRecord };

/**
 * nice-grpc wraps only the errors of its own copy of grpc-js. If the application depends on another version of grpc-js,
 * npm may give that copy to nice-grpc, and the errors of our channel arrive unwrapped.
 */
function toGrpcError(error: unknown, path: string): unknown {
  if (!["code", "details", "metadata"].every((name) => name in Object(error))) return error;
  const { code, details } = withCode(error as StatusObject);
  return new GrpcError(path, code, details);
}

const abortError = (): Error => new DOMException("The operation has been aborted", "AbortError");

/** Starts an attempt of a stream. Returns its options, and a function that records its error and returns the one to throw. */
function startAttempt(record: CallRecord, path: string, options: CallOptions) {
  record.attempts += 1;
  let trailers: GrpcMetadata | undefined;
  const onTrailer = bindContext((received: GrpcMetadata): void => {
    trailers = received;
    options.onTrailer?.(received);
  });
  const onError = (thrown: unknown): unknown => {
    const error = toGrpcError(thrown, path);
    if (error instanceof GrpcError) record.failure = record.caller.classify(error, trailers?.get("content-type"), true);
    return error;
  };
  return { options: { ...options, onTrailer }, onError };
}

/** Runs below the user's middleware, and fills in the {@link CallRecord}. */
const recorder: ClientMiddleware<RecordOption> = async function* (call, options) {
  const record = options[recordOption];
  if (record === undefined) throw new Error("middleware must pass its options to call.next()");
  if (record.isCanceled) throw abortError();
  if (record.send !== undefined) {
    record.attempts += 1;
    return (await record.send(call.request, options)) as never;
  }
  const attempt = startAttempt(record, call.method.path, options);
  try {
    return yield* call.next(call.request, attempt.options);
  } catch (thrown) {
    throw attempt.onError(thrown);
  }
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
  readonly path: string;
  readonly types: MessageTypes;
  readonly invoke: (request: unknown, options: CallOptions & RecordOption) => unknown;
}

/** The gRPC proxy forwards any path that its clients send, so the stub cache needs a bound. */
const maxStubs = 128;
/** grpc-js is limited by the CPU long before this. More streams would only make each event loop iteration longer. */
const maxStreamsWithoutPipeline = 512;

class GrpcClient implements Transport {
  readonly isDirect: boolean;
  readonly #dialed: Dialed;
  readonly #clock: Clock;
  readonly #url: string;
  readonly #caller: ChannelCaller;
  readonly #middleware: readonly ClientMiddleware[];
  readonly #messageTypes: ConnectionOptions["messageTypes"];
  readonly #unaryStubs = new Map<string, Stub>();
  readonly #streamStubs = new Map<string, Stub>();
  readonly #pipeline: Pipeline | undefined;
  readonly #batcher: GetBatcher | undefined;
  readonly #ackMetadata: Headers;

  constructor(dialed: Dialed, url: string, options: ConnectionOptions) {
    const { isDirect } = dialed;
    const { clock, middleware = [], messageTypes, pipeline = true } = options;
    this.#dialed = dialed;
    this.#clock = clock;
    this.#url = url;
    this.#caller = new ChannelCaller(dialed, url, clock);
    this.#middleware = middleware;
    // Without middleware nothing reads the messages here, so they stay encoded.
    this.#messageTypes = middleware.length === 0 ? undefined : messageTypes;
    this.isDirect = isDirect;
    this.#ackMetadata = isDirect ? {} : { [ackHeader]: grpcTimeout(options.deadAfterMs * ackDelayShare) };
    // A proxy routes, limits and times out whole streams. It would also keep all calls on a member that hangs.
    this.#pipeline = pipeline && isDirect ? this.#openPipeline(options) : undefined;
    // Middleware must see each get as the call that it is.
    if (pipeline && !isDirect && middleware.length === 0)
      this.#batcher = new GetBatcher(this.#sendAlone, { nowMs: () => clock.nowMs(), nextTurn: nextIoTurn });
  }

  #openPipeline({ clock, channelOptions = {}, ...options }: ConnectionOptions): Pipeline | undefined {
    const limitOf = (value: unknown): number => (typeof value === "number" && value >= 0 ? value : Infinity);
    const maxReceiveBytes = limitOf(channelOptions["grpc.max_receive_message_length"] ?? options.maxReceiveBytes);
    const maxSendBytes = limitOf(channelOptions["grpc.max_send_message_length"]);
    if (Math.min(maxReceiveBytes, maxSendBytes) < maxPipelineMessageBytes) return undefined;
    // Middleware sees the calls, not the stream that carries them.
    return new Pipeline({
      start: (messages, signal) => this.#caller.stream(pipelinePath, messages, [], signal),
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
    if (this.#middleware.length > 0) return this.#invoke(request);
    return this.#pipeline?.unary(request, this.#sendAlone) ?? this.#sendAlone(request);
  }

  readonly #sendAlone = (request: UnaryRequest): PendingCall =>
    this.#caller.unary(request.path, request.message, Object.entries(this.#headersOf(request)));

  /** The caller enforces the timeout, so grpc-js gets no deadline, and the header is set directly. */
  #headersOf({ metadata, timeoutMs }: UnaryRequest): Headers {
    return { ...metadata, ...this.#ackMetadata, "grpc-timeout": grpcTimeout(timeoutMs) };
  }

  /** Makes a call through the middleware. */
  #invoke(request: UnaryRequest): PendingCall {
    const controller = new AbortController();
    const record: CallRecord = {
      send: (message, options) => this.#attempt(request, record, controller.signal, message, options),
      caller: this.#caller,
      attempts: 0,
    };
    const cancel = (): "sent" | "unsent" => {
      controller.abort();
      record.isCanceled = true;
      return record.attempts === 1 ? (record.latest?.cancel() ?? "sent") : "sent";
    };
    const unacknowledgedSinceMs = () => record.latest?.unacknowledgedSinceMs?.();
    return { response: this.#unary(request, record, controller.signal), cancel, unacknowledgedSinceMs };
  }

  async #unary(request: UnaryRequest, record: CallRecord, signal: AbortSignal): Promise<Uint8Array> {
    const { types, invoke } = this.#stub(request.path, false);
    try {
      const options = { metadata: GrpcMetadata(this.#headersOf(request)), signal, [recordOption]: record };
      return types.response.encode(await invoke(types.request.decode(request.message), options)).finish();
    } catch (error) {
      // The call has succeeded, and the caller reports the response as it does without middleware.
      if (record.undecodable !== undefined) return record.undecodable;
      throw failureOf(record, error, false);
    }
  }

  /** Sends what the innermost middleware has passed on, in the same ways as a call without middleware. */
  async #attempt(request: UnaryRequest, record: CallRecord, signal: AbortSignal, input: unknown, options: CallOptions) {
    if (options.signal?.aborted) throw abortError();
    const { path } = request;
    const { types } = this.#stub(path, false);
    const message = types.request.encode(input).finish();
    let status: StatusObject | undefined;
    const observer: CallObserver = {
      onHeaders: bindContext((headers) => options.onHeader?.(GrpcMetadata(headers.toJSON()))),
      onStatus(received) {
        status = received;
      },
    };
    const sendAlone = (): PendingCall => this.#caller.unary(path, message, headerListOf(options), observer);
    const metadata = pipelinedMetadataOf(options, request.timeoutMs);
    const call = (metadata && this.#pipeline?.unary({ ...request, message, metadata }, sendAlone)) ?? sendAlone();
    record.latest = call;
    const stops = [signal, options.signal].map((source) => onAbort(source, () => call.cancel()));
    let response: Uint8Array;
    try {
      response = await call.response;
      // A pipelined call has neither headers nor trailers.
      if (status === undefined) options.onHeader?.(GrpcMetadata());
    } catch (failure) {
      if (!(failure instanceof CallFailure)) throw failure;
      if (options.signal?.aborted) throw abortError();
      record.failure = failure;
      throw new GrpcError(path, status?.code ?? failure.status, status?.details ?? failure.message);
    } finally {
      for (const stop of stops) stop();
      options.onTrailer?.(GrpcMetadata(status?.metadata.toJSON()));
    }
    try {
      return types.response.decode(response);
    } catch (error) {
      record.undecodable = response;
      throw new GrpcError(path, grpcStatus.internal, `failed to decode the response: ${(error as Error).message}`);
    }
  }

  stream(path: string, messages: AsyncIterable<Uint8Array>, headers: Headers, signal: AbortSignal) {
    // The lease would be bound to the proxy's connection, whose loss says nothing about this process.
    if (path === bindPath && !this.isDirect) {
      const failure = new CallFailure(grpcStatus.unimplemented, "the endpoint is etcd or an HTTP/2 proxy", "answered");
      return { next: () => Promise.reject(failure) };
    }
    if (this.#middleware.length === 0) return this.#caller.stream(path, messages, Object.entries(headers), signal);
    return this.#stream(this.#stub(path, true), messages, { signal, metadata: GrpcMetadata(headers) });
  }

  /** A stream through the middleware. */
  async *#stream(
    { types, invoke }: Stub,
    messages: AsyncIterable<Uint8Array>,
    options: CallOptions,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const record: CallRecord = { caller: this.#caller, attempts: 0 };
    try {
      const responses = invoke(decodeEach(messages, types), { ...options, [recordOption]: record });
      for await (const response of responses as AsyncIterable<unknown>) yield types.response.encode(response).finish();
    } catch (error) {
      throw failureOf(record, error, true);
    }
  }

  #stub(path: string, isStream: boolean): Stub {
    const stubs = isStream ? this.#streamStubs : this.#unaryStubs;
    const cached = stubs.get(path);
    if (cached !== undefined) return cached;
    const stub = this.#createStub(path, isStream, this.#messageTypes?.get(path) ?? rawTypes);
    if (stubs.size < maxStubs) stubs.set(path, stub);
    return stub;
  }

  #createStub(path: string, isStream: boolean, types: MessageTypes): Stub {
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
    // nice-grpc runs the middleware that was added last first.
    const layers = [...this.#middleware, recorder];
    const factory = layers.reduceRight((inner, next) => inner.use(next), createClientFactory());
    return { path, types, invoke: factory.create({ method }, this.#dialed.channel).method as Stub["invoke"] };
  }
}

/** A lease must be bound to the client's own connection. */
const bindPath = "/quoratepb.LeaseBinding/Bind";

const headerListOf = ({ metadata }: CallOptions) =>
  [...(metadata ?? [])].flatMap(([name, values]) => values.map((value) => [name, value] as const));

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
