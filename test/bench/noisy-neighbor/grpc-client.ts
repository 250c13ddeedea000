// The client for the large request, built on node:http2. Large responses are counted and discarded without decoding.
import { type ClientHttp2Session, connect, constants } from "node:http2";
import type { MessageFns } from "../../../proto/gen/etcdserverpb/rpc.ts";

/** The gRPC status UNIMPLEMENTED. */
export const unimplemented = 12;

/** A non-OK gRPC status. */
export class GrpcError extends Error {
  override readonly name = "GrpcError";
  readonly code: number;
  /** The number of calls that failed with this error. */
  readonly calls: number;

  constructor(code: number, message: string, calls = 1) {
    super(message);
    this.code = code;
    this.calls = calls;
  }
}

/** The maximum, so that flow control never limits the response. */
const windowBytes = 0x7fff_ffff;
const prefixBytes = 5;

export class GrpcClient {
  readonly #session: ClientHttp2Session;

  private constructor(session: ClientHttp2Session) {
    this.#session = session;
  }

  static async open(endpoint: string): Promise<GrpcClient> {
    const session = connect(endpoint, {
      settings: { initialWindowSize: windowBytes, enablePush: false },
      // In MB. The default would reject new streams while large responses arrive.
      maxSessionMemory: 10_000,
    });
    await new Promise<void>((resolve, reject) => {
      session.once("error", reject);
      session.once("connect", () => resolve());
    });
    session.setLocalWindowSize(windowBytes);
    return new GrpcClient(session);
  }

  /** @param method Such as `KV/Range`. @throws GrpcError */
  async call<Request, Response>(
    method: string,
    request: MessageFns<Request>,
    message: Parameters<MessageFns<Request>["fromPartial"]>[0],
    response: MessageFns<Response>,
  ): Promise<Response> {
    const chunks: Buffer[] = [];
    await this.#exchange(method, request.encode(request.fromPartial(message)).finish(), (chunk) => chunks.push(chunk));
    return response.decode(Buffer.concat(chunks).subarray(prefixBytes));
  }

  /**
   * Resolves with the total size of the response messages.
   * @throws GrpcError
   */
  async count<Request>(
    method: string,
    request: MessageFns<Request>,
    message: Parameters<MessageFns<Request>["fromPartial"]>[0],
  ): Promise<number> {
    let bytes = 0;
    await this.#exchange(method, request.encode(request.fromPartial(message)).finish(), (chunk) => {
      bytes += chunk.length;
    });
    return bytes;
  }

  #exchange(method: string, message: Uint8Array, onData: (chunk: Buffer) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const stream = this.#session.request({
        [constants.HTTP2_HEADER_METHOD]: "POST",
        [constants.HTTP2_HEADER_PATH]: `/etcdserverpb.${method}`,
        "content-type": "application/grpc",
        te: "trailers",
      });
      let status: string | undefined;
      let text = "";
      // A trailers-only response has its status in the headers.
      const readStatus = (headers: { readonly [name: string]: unknown }): void => {
        if (headers["grpc-status"] === undefined) return;
        status = String(headers["grpc-status"]);
        text = decodeURIComponent(String(headers["grpc-message"] ?? ""));
      };
      stream.on("response", readStatus);
      stream.on("trailers", readStatus);
      stream.on("data", onData);
      stream.on("error", reject);
      stream.on("close", () => {
        if (status === "0") resolve();
        else if (status === undefined) reject(new Error(`${method}: the stream ended without a status`));
        else reject(new GrpcError(Number(status), `${method}: ${text}`));
      });
      const prefix = Buffer.alloc(prefixBytes);
      prefix.writeUInt32BE(message.length, 1);
      stream.end(Buffer.concat([prefix, message]));
    });
  }

  close(): void {
    this.#session.destroy();
  }
}
