// Makes calls on a channel through nice-grpc and the user's middleware. Messages are passed in and out as bytes, and
// every error becomes a CallFailure. This module and dialer.ts load the gRPC packages, so they are imported on demand.
import {
  type CallOptions,
  type Channel,
  type ClientFactory,
  type ClientMiddleware,
  createClientFactory,
  ClientError as GrpcError,
  Metadata as GrpcMetadata,
} from "nice-grpc";
import { raceAbort } from "../internal/abort.ts";
import type { Clock } from "../internal/clock.ts";
import type { Connect, Headers, Transport } from "../internal/transport.ts";
import type { Address } from "./address.ts";
import type { ConnectionOptions, MessageTypes } from "./connection-options.ts";
import { type Dialed, dial } from "./dialer.ts";
import { type CallFailure, classifyStatus, grpcStatus, LocalFailure } from "./grpc-status.ts";
import { readTls } from "./tls-source.ts";

export async function connect(
  address: Address,
  options: ConnectionOptions,
  ...[signal, onDisconnect]: Parameters<Connect>
): Promise<Transport> {
  const tls = address.isTls ? await raceAbort(readTls(options.tls), signal) : undefined;
  return new GrpcClient(await dial(address, options, tls, signal, onDisconnect), address.url, options);
}

/** What happened to one call below the middleware, which may call `next` any number of times and replace errors. */
interface CallRecord {
  readonly url: string;
  attempts: number;
  failure: CallFailure | undefined;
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

/** The innermost middleware. It fills in the {@link CallRecord}. */
const recorder: ClientMiddleware<RecordOption> = async function* (call, options) {
  const record = options[recordOption];
  if (record === undefined) throw new Error("middleware must pass its options to call.next()");
  let trailers: GrpcMetadata | undefined;
  const onTrailer = (received: GrpcMetadata): void => {
    trailers = received;
    options.onTrailer?.(received);
  };
  record.attempts += 1;
  try {
    return yield* call.next(call.request, { ...options, onTrailer });
  } catch (thrown) {
    const error = toGrpcError(thrown, call.method.path);
    if (error instanceof GrpcError) {
      const hasServerTrailers = trailers?.get("content-type")?.startsWith("application/grpc") ?? false;
      const { code, details } = error;
      record.failure = classifyStatus({ code, details, hasServerTrailers, isStream: call.responseStream }, record.url);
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

class GrpcClient implements Transport {
  readonly #channel: Channel;
  readonly #socket: Dialed["socket"];
  readonly #clock: Clock;
  readonly #url: string;
  readonly #factory: ClientFactory<RecordOption>;
  readonly #messageTypes: ConnectionOptions["messageTypes"];
  readonly #unaryStubs = new Map<string, Stub>();
  readonly #streamStubs = new Map<string, Stub>();

  constructor({ channel, socket }: Dialed, url: string, { clock, middleware = [], messageTypes }: ConnectionOptions) {
    this.#channel = channel;
    this.#socket = socket;
    this.#clock = clock;
    this.#url = url;
    // nice-grpc runs the middleware that was added last first.
    this.#factory = middleware.reduceRight((factory, next) => factory.use(next), createClientFactory().use(recorder));
    // Without middleware nothing reads the messages here, so they stay encoded.
    this.#messageTypes = middleware.length === 0 ? undefined : messageTypes;
  }

  get bytesRead(): number {
    return this.#socket.bytesRead;
  }

  close(): void {
    this.#channel.close();
  }

  destroy(onClosed: () => void): void {
    if (this.#socket.destroyed) this.#clock.nextTurn(onClosed);
    else this.#socket.once("close", onClosed).destroy();
  }

  async unary(path: string, message: Uint8Array, headers: Headers, signal: AbortSignal): Promise<Uint8Array> {
    const record: CallRecord = { url: this.#url, attempts: 0, failure: undefined };
    try {
      const { types, invoke } = this.#stub(path, false);
      const options = { metadata: GrpcMetadata(headers), signal, [recordOption]: record };
      return types.response.encode(await invoke(types.request.decode(message), options)).finish();
    } catch (error) {
      throw failureOf(record, error, false);
    }
  }

  async *stream(
    path: string,
    messages: AsyncIterable<Uint8Array>,
    headers: Headers,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const record: CallRecord = { url: this.#url, attempts: 0, failure: undefined };
    try {
      const { types, invoke } = this.#stub(path, true);
      const options = { metadata: GrpcMetadata(headers), signal, [recordOption]: record };
      const responses = invoke(types === rawTypes ? messages : decodeEach(messages, types), options);
      for await (const response of responses as AsyncIterable<unknown>) yield types.response.encode(response).finish();
    } catch (error) {
      throw failureOf(record, error, true);
    }
  }

  #stub(path: string, isStream: boolean): Stub {
    const stubs = isStream ? this.#streamStubs : this.#unaryStubs;
    const cached = stubs.get(path);
    if (cached !== undefined) return cached;
    const types = this.#messageTypes?.get(path) ?? rawTypes;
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
    const channel = withResponseChecks(this.#channel, isStream);
    const stub = { types, invoke: this.#factory.create({ method }, channel).method as Stub["invoke"] };
    if (stubs.size < maxStubs) stubs.set(path, stub);
    return stub;
  }
}

async function* decodeEach(messages: AsyncIterable<Uint8Array>, types: MessageTypes): AsyncGenerator<unknown> {
  for await (const message of messages) yield types.request.decode(message);
}
