// The paths by which a call reaches a member. The clients write raw bytes, so that a burst arrives at once.
import { connect, type Socket } from "node:net";
import { gzipSync } from "node:zlib";
import { PipelineRequest, PipelineResponse } from "../../../proto/gen/quoratepb/pipeline.ts";
import { gatewayMethods } from "../../../server/services/gateway/gateway-paths.ts";
import { pipelinedPaths } from "../../../server/services/grpc/register.ts";
import { frameFlag, frameType, settingId } from "../../../server/transport/http2-constants.ts";
import * as h2 from "../../server/transport/support/wire.ts";
import { waitFor } from "../../support/wait.ts";
import { allFeatures, type CallKind, type Feature, type Message } from "./calls.ts";

export interface ClientOptions {
  readonly endpoint: string;
  readonly isCompressed: boolean;
  readonly metadata: Readonly<Record<string, string>>;
  readonly timeoutMs: number | undefined;
  /** Whether the client reads its responses. If not, it receives what its flow-control window or socket holds. */
  readonly isReading: boolean;
}

/** One connection. */
export abstract class AbusiveClient implements Disposable {
  protected readonly options: ClientOptions;
  protected readonly socket: Socket;

  constructor(options: ClientOptions) {
    this.options = options;
    const { hostname: host, port } = new URL(options.endpoint);
    // The server may close the connection of an abusive client.
    this.socket = connect({ host, port: Number(port), noDelay: true }).on("error", () => undefined);
  }

  /** Starts the calls with these numbers, and resolves when the server has them, as far as the protocol tells. */
  abstract start(kind: CallKind, indexes: readonly number[]): Promise<void>;
  /** The number of calls that have neither a response nor a status. */
  abstract get unanswered(): number;

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}

const maxFrameBytes = 16 * 1024;

abstract class Http2Client extends AbusiveClient {
  readonly #unanswered = new Set<number>();
  #nextStreamId = 1;
  #rest: Buffer = Buffer.alloc(0);
  /** SETTINGS frames that the server has not acknowledged. The preface has one. */
  #pendingSettings = 1;

  constructor(options: ClientOptions) {
    super(options);
    this.socket.write(h2.preface);
    if (options.isReading) {
      this.#pendingSettings++;
      this.socket.write(h2.settings([settingId.initialWindowSize, 2 ** 30]));
      this.socket.write(h2.frame(frameType.windowUpdate, 0, 0, h2.uint32(2 ** 30)));
    }
    this.socket.on("data", (chunk: Buffer) => {
      const { frames, rest } = h2.parseFrames(Buffer.concat([this.#rest, chunk]));
      this.#rest = rest;
      for (const frame of frames) this.onFrame(frame);
    });
  }

  get unanswered(): number {
    return this.socket.destroyed ? 0 : this.#unanswered.size;
  }

  protected onFrame({ type, flags, streamId }: h2.Frame): void {
    if (type === frameType.settings && flags === frameFlag.ack) this.#pendingSettings--;
    const isEnd = type === frameType.rstStream || (type === frameType.headers && (flags & frameFlag.endStream) !== 0);
    if (isEnd || type === frameType.data) this.#unanswered.delete(streamId);
  }

  protected streamOf(headers: h2.Headers, body: Buffer, isLast: boolean): Buffer {
    const id = this.#nextStreamId;
    this.#nextStreamId += 2;
    this.#unanswered.add(id);
    return Buffer.concat([h2.headersFrame(id, headers, false), dataFrames(id, body, isLast)]);
  }

  /** Resolves when the server has processed the frames. It limits pings, so an empty SETTINGS frame serves as one. */
  protected async send(frames: readonly Buffer[]): Promise<void> {
    this.#pendingSettings++;
    this.socket.write(Buffer.concat([...frames, h2.settings()]));
    await waitFor("the server has the calls", () => this.#pendingSettings === 0 || this.socket.destroyed, 60_000, 1);
  }
}

function dataFrames(streamId: number, body: Buffer, isLast: boolean): Buffer {
  const frames: Buffer[] = [];
  for (let at = 0; at < body.length; at += maxFrameBytes) {
    const end = at + maxFrameBytes;
    frames.push(h2.dataFrame(streamId, body.subarray(at, end), isLast && end >= body.length));
  }
  return Buffer.concat(frames);
}

const gzipped = new Map<string, Buffer>();

function gzip(bytes: Uint8Array): Buffer {
  const key = Buffer.from(bytes).toString("latin1");
  if (!gzipped.has(key)) gzipped.set(key, Buffer.from(gzipSync(bytes)));
  return gzipped.get(key)!;
}

class GrpcClient extends Http2Client {
  start({ method, shape, requests }: CallKind, indexes: readonly number[]): Promise<void> {
    const { isCompressed, metadata, timeoutMs } = this.options;
    const headers = h2.grpcHeaders(method, [
      ...Object.entries(metadata),
      ...(isCompressed ? [["grpc-encoding", "gzip"] as const] : []),
      ...(timeoutMs === undefined ? [] : [["grpc-timeout", `${timeoutMs}m`] as const]),
    ]);
    const encode = ({ bytes }: Message): Buffer => h2.grpcMessage(isCompressed ? gzip(bytes) : bytes, +isCompressed);
    const bodyOf = (index: number): Buffer => Buffer.concat(requests(index).map(encode));
    return this.send(indexes.map((index) => this.streamOf(headers, bodyOf(index), shape !== "bidirectional")));
  }
}

class PipelineClient extends Http2Client {
  #methods: readonly string[] | undefined;
  #nextSlot = 0;

  protected override onFrame(frame: h2.Frame): void {
    super.onFrame(frame);
    if (frame.type !== frameType.data) return;
    this.#methods ??= PipelineResponse.decode(frame.payload.subarray(5)).settings!.methods;
  }

  async start({ method, requests }: CallKind, indexes: readonly number[]): Promise<void> {
    if (this.#methods === undefined) {
      await this.send([this.streamOf(h2.grpcHeaders("/quoratepb.Pipeline/Calls"), Buffer.alloc(0), false)]);
      await waitFor("the pipeline is open", () => this.#methods !== undefined, 60_000, 1);
    }
    const { metadata, timeoutMs = 0 } = this.options;
    const headers = Object.entries(metadata).map(([name, value]) => ({ name, value }));
    const calls = indexes.map((index, at) => ({
      slot: this.#nextSlot++,
      method: this.#methods!.indexOf(method),
      timeoutMs,
      metadata: at === 0 ? { headers } : undefined,
      message: requests(index)[0]!.bytes,
    }));
    await this.send([dataFrames(1, h2.grpcMessage(PipelineRequest.encode({ cancels: [], calls }).finish()), false)]);
  }
}

const gatewayPathOf = ({ method }: CallKind): string | undefined =>
  Object.keys(gatewayMethods).find((path) => gatewayMethods[path] === method);

const jsonOf = ({ requests }: CallKind, index: number): string =>
  requests(index)
    .map(({ json }) => JSON.stringify(json))
    .join("");

const gatewayHeadersOf = ({ metadata }: ClientOptions): h2.Headers =>
  Object.entries(metadata).map(([name, value]) => [
    name === "token" ? "authorization" : `grpc-metadata-${name}`,
    value,
  ]);

class Http2GatewayClient extends Http2Client {
  start(kind: CallKind, indexes: readonly number[]): Promise<void> {
    const headers = [...h2.grpcHeaders(`/v3/${gatewayPathOf(kind)}`).slice(0, 4), ...gatewayHeadersOf(this.options)];
    return this.send(indexes.map((index) => this.streamOf(headers, Buffer.from(jsonOf(kind, index)), true)));
  }
}

/** Its requests are pipelined, so only the first of its streams gets responses. */
class Http1GatewayClient extends AbusiveClient {
  constructor(options: ClientOptions) {
    super(options);
    if (options.isReading) this.socket.resume();
  }

  get unanswered(): number {
    return this.socket.bytesRead > 0 || this.socket.destroyed ? 0 : 1;
  }

  async start(kind: CallKind, indexes: readonly number[]): Promise<void> {
    const headers = gatewayHeadersOf(this.options).map(([name, value]) => `${name}: ${value}\r\n`);
    const head = `POST /v3/${gatewayPathOf(kind)} HTTP/1.1\r\nhost: 127.0.0.1\r\n${headers.join("")}`;
    const bodies = indexes.map((index) => jsonOf(kind, index));
    const text = bodies.map((body) => `${head}content-length: ${body.length}\r\n\r\n${body}`).join("");
    await new Promise((resolve) => this.socket.write(text, resolve));
    // The member reads the requests before it serves one that is sent later.
    await (await fetch(`${this.options.endpoint}/version`)).arrayBuffer();
  }
}

export interface Path {
  readonly name: string;
  readonly server: "member" | "proxy";
  readonly features: readonly Feature[];
  readonly supports: (kind: CallKind) => boolean;
  readonly Client: new (options: ClientOptions) => AbusiveClient;
}

const gateway = {
  server: "member",
  features: ["hasleader", "token"],
  supports: (kind: CallKind) => gatewayPathOf(kind) !== undefined,
} as const;

export const paths: readonly Path[] = [
  { name: "gRPC", server: "member", features: allFeatures, supports: () => true, Client: GrpcClient },
  {
    name: "pipeline",
    server: "member",
    features: ["hasleader", "token", "deadline"],
    supports: ({ method }) => pipelinedPaths.includes(method),
    Client: PipelineClient,
  },
  { name: "HTTP/1.1 gateway", ...gateway, Client: Http1GatewayClient },
  { name: "HTTP/2 gateway", ...gateway, Client: Http2GatewayClient },
  { name: "proxy", server: "proxy", features: allFeatures, supports: () => true, Client: GrpcClient },
];
