// A gRPC client for hand-encoded requests, which counts response bytes instead of keeping them.
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type OutgoingHttpHeaders } from "node:http2";
import { WireWriter } from "../../../lib/bytes/wire-writer.ts";

export interface RawResponse {
  /** The gRPC status, or -1 if the stream ended without one. */
  readonly status: number;
  readonly message: string;
  readonly sizeBytes: number;
}

/** A length-delimited protobuf field. */
export function field(number: number, ...content: readonly (Uint8Array | string)[]): Buffer {
  const writer = new WireWriter();
  writer.bytesField(number, Buffer.concat(content.map((part) => Buffer.from(part))));
  return writer.finish();
}

/** `bytes`, repeated. */
export const repeat = (bytes: Uint8Array, times: number): Buffer => Buffer.alloc(bytes.length * times, bytes);

/** A message with its gRPC prefix. */
export function frame(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

export class RawGrpc implements Disposable {
  readonly session: ClientHttp2Session;

  constructor(endpoint: string) {
    this.session = connect(endpoint, { maxSessionMemory: 4096 });
    // Each open stream reports the failure.
    this.session.on("error", () => undefined);
  }

  /** Opens a stream whose response is not read until the caller does so. */
  open(path: string, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
    const stream = this.session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      ...headers,
    });
    // A reset shows as a missing status.
    return stream.on("error", () => undefined);
  }

  /** Sends one framed message and reads the response to its end. */
  call(path: string, framed: Uint8Array, headers: OutgoingHttpHeaders = {}): Promise<RawResponse> {
    return responseOf(this.open(path, headers).end(framed));
  }

  [Symbol.dispose](): void {
    this.session.destroy();
  }
}

/** Reads a stream to its end. */
export function responseOf(stream: ClientHttp2Stream): Promise<RawResponse> {
  const response = { status: -1, message: "", sizeBytes: 0 };
  const onHeaders = (headers: OutgoingHttpHeaders): void => {
    response.status = Number(headers["grpc-status"] ?? -1);
    response.message = decodeURIComponent(String(headers["grpc-message"] ?? ""));
  };
  stream.on("response", onHeaders).on("trailers", onHeaders);
  stream.on("data", (chunk: Buffer) => {
    response.sizeBytes += chunk.length;
  });
  return new Promise((resolve) => {
    // A request that is rejected before it was sent completely never finishes writing.
    stream.once("end", () => stream.destroy()).once("close", () => resolve(response));
  });
}
