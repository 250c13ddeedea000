// A low-level gRPC client that calls any method by name and can send raw bytes. It has no retries or defaults, so that
// conformance tests do not depend on the SDK.

import { BinaryReader } from "@bufbuild/protobuf/wire";
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  type ServiceError,
  type StatusObject,
  status,
} from "@grpc/grpc-js";
import {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import { LineageDefinition } from "../../../proto/gen/quoratepb/lineage.ts";
import { WaitDefinition } from "../../../proto/gen/quoratepb/wait.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";

interface MessageCodec {
  encode(message: never): { finish(): Uint8Array };
  decode(input: BinaryReader): unknown;
  fromPartial(partial: object): unknown;
}

interface Method {
  readonly path: string;
  readonly requestType: MessageCodec;
  readonly responseType: MessageCodec;
}

interface Definition {
  readonly name: string;
  readonly fullName: string;
  readonly methods: {
    readonly [key: string]: {
      readonly name: string;
      readonly requestType: MessageCodec;
      readonly responseType: MessageCodec;
    };
  };
}

/** Method definitions by short name, such as "KV/Range". */
const methods = new Map<string, Method>();
for (const definition of [
  KVDefinition,
  WatchDefinition,
  LeaseDefinition,
  ClusterDefinition,
  MaintenanceDefinition,
  AuthDefinition,
  LockDefinition,
  ElectionDefinition,
  HealthDefinition,
  LineageDefinition,
  WaitDefinition,
] as readonly Definition[])
  for (const method of Object.values(definition.methods))
    methods.set(`${definition.name}/${method.name}`, { ...method, path: `/${definition.fullName}/${method.name}` });

/** A pass-through codec for unknown methods. */
const rawCodec: MessageCodec = {
  encode: () => ({ finish: () => new Uint8Array() }),
  decode: (input) => ({ bytes: input.len }),
  fromPartial: (partial) => partial,
};

/** @param name A known method such as "KV/Range", or the full path of an unknown one. */
function methodOf(name: string): Method {
  if (name.startsWith("/")) return { path: name, requestType: rawCodec, responseType: rawCodec };
  const method = methods.get(name);
  if (method === undefined) throw new Error(`no such method: ${name}`);
  return method;
}

/** Encodes a request. `$raw` bytes are sent unchanged. */
function serialize(method: Method, request: object): Buffer {
  if ("$raw" in request) return Buffer.from(request.$raw as Uint8Array);
  return Buffer.from(method.requestType.encode(method.requestType.fromPartial(request) as never).finish());
}

/** @param name "KV/Range" */
export const encodeRequest = (name: string, request: object): Buffer => serialize(methodOf(name), request);

/** @param name "KV/Range" */
export const decodeResponse = (name: string, response: Uint8Array): object => deserialize(methodOf(name), response);

/**
 * The generated decoders reject nesting deeper than 100, which a transaction may exceed. Starting the reader's depth
 * counter far below zero lifts the limit.
 */
function deserialize(method: Method, data: Uint8Array): object {
  const reader = Object.assign(new BinaryReader(Uint8Array.from(data)), { __tsProtoDecodeDepth: -1000 });
  return method.responseType.decode(reader) as object;
}

function toMetadata(entries: { readonly [key: string]: string } | undefined): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(entries ?? {})) metadata.set(key, value);
  return metadata;
}

export interface Status {
  readonly code: number;
  readonly message: string;
}

export type CallResult = { readonly response: object } | { readonly status: Status };

export interface CallOptions {
  readonly metadata?: { readonly [key: string]: string } | undefined;
  /** Default: 10 seconds. */
  readonly deadlineMs?: number | undefined;
}

/**
 * Client and server both enforce the deadline, and either may report it first, so the forms are made equal. etcd may
 * report it by resetting the stream.
 */
function statusOf({ code, details }: ServiceError, deadlineMs: number): Status {
  const hasPassed = Date.now() >= deadlineMs - 1;
  if (hasPassed && code === status.CANCELLED && details === "Call cancelled")
    return { code: status.DEADLINE_EXCEEDED, message: "Deadline exceeded" };
  return { code, message: hasPassed && details === "context deadline exceeded" ? "Deadline exceeded" : details };
}

/** A stream whose responses are queued until they are read. The queue is bounded only by the length of the case. */
export class WireStream {
  readonly #received: object[] = [];
  readonly #call: ClientDuplexStream<object, object>;
  readonly #method: Method;
  #status: Status | undefined;
  #wake: () => void = () => {};

  constructor(client: Client, name: string, metadata: Metadata) {
    const method = methodOf(name);
    this.#method = method;
    this.#call = client.makeBidiStreamRequest(
      method.path,
      (request: object) => serialize(method, request),
      (data: Buffer) => deserialize(method, data),
      metadata,
    );
    this.#call.on("data", (response: object) => {
      this.#received.push(response);
      this.#wake();
    });
    this.#call.on("status", (status: StatusObject) => {
      this.#status = { code: status.code, message: status.details };
      this.#wake();
    });
    // The `status` event reports errors too.
    this.#call.on("error", () => {});
  }

  /** "/etcdserverpb.Watch/Watch" */
  get path(): string {
    return this.#method.path;
  }

  send(request: object): void {
    // A write after the server has closed the stream would only raise a redundant error.
    if (this.#status === undefined) this.#call.write(request);
  }

  closeSending(): void {
    this.#call.end();
  }

  cancel(): void {
    this.#call.cancel();
  }

  /** Takes up to `count` responses. Returns fewer if the stream ends or the timeout expires. */
  async take(count: number, timeoutMs: number): Promise<readonly object[]> {
    const deadline = Date.now() + timeoutMs;
    while (this.#received.length < count && this.#status === undefined) {
      const leftMs = deadline - Date.now();
      if (leftMs <= 0) break;
      await this.#woken(leftMs);
    }
    return this.#received.splice(0, count);
  }

  /** Waits for the final status. Returns undefined on timeout. */
  async ended(timeoutMs: number): Promise<Status | undefined> {
    const deadline = Date.now() + timeoutMs;
    while (this.#status === undefined && Date.now() < deadline) await this.#woken(deadline - Date.now());
    return this.#status;
  }

  #woken(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

/** Sends the unary calls of some methods to another endpoint. */
export interface Bypass {
  readonly endpoint: string;
  readonly methods: readonly string[];
}

export class WireClient {
  readonly #client: Client;
  readonly #bypass: { readonly client: WireClient; readonly methods: readonly string[] } | undefined;
  #isClosed = false;

  /** @param endpoint host:port, without TLS */
  constructor(endpoint: string, bypass?: Bypass) {
    this.#bypass = bypass && { client: new WireClient(bypass.endpoint), methods: bypass.methods };
    this.#client = new Client(endpoint, credentials.createInsecure(), {
      "grpc.max_receive_message_length": -1,
      "grpc.max_send_message_length": -1,
      "grpc.use_local_subchannel_pool": 1,
    });
  }

  call(name: string, request: object, options: CallOptions = {}): Promise<CallResult> {
    if (this.#bypass?.methods.includes(name)) return this.#bypass.client.call(name, request, options);
    const method = methodOf(name);
    // Report an error status instead of throwing, as for a stopped member. A caller may have just selected this client.
    if (this.#isClosed)
      return Promise.resolve({ status: { code: status.UNAVAILABLE, message: "the client is closed" } });
    const deadline = Date.now() + (options.deadlineMs ?? 10_000);
    return new Promise((resolve) => {
      this.#client.makeUnaryRequest(
        method.path,
        (value: object) => serialize(method, value),
        (data: Buffer) => deserialize(method, data),
        request,
        toMetadata(options.metadata),
        { deadline },
        (error: ServiceError | null, response?: object) => {
          if (error !== null) resolve({ status: statusOf(error, deadline) });
          else resolve({ response: response ?? {} });
        },
      );
    });
  }

  open(name: string, options: CallOptions = {}): WireStream {
    return new WireStream(this.#client, name, toMetadata(options.metadata));
  }

  /** Full path of a method: "KV/Range" to "/etcdserverpb.KV/Range". */
  pathOf(name: string): string {
    return methodOf(name).path;
  }

  close(): void {
    this.#isClosed = true;
    this.#client.close();
    this.#bypass?.client.close();
  }
}
