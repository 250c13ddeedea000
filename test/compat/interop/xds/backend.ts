// Servers that respond to every call with their name.
import { once } from "node:events";
import { createServer, type Server as HttpServer } from "node:http";
import { promisify } from "node:util";
import { type handleUnaryCall, Server, ServerCredentials, status } from "@grpc/grpc-js";

export type Protocol = "grpc" | "http";

export interface BackendOptions {
  readonly name: string;
  readonly port: number;
  /** Delays each response, so that calls are in flight during a shutdown. */
  readonly delayMs?: number;
  /** Responds with UNAVAILABLE or 500. */
  readonly isFailing?: boolean;
}

export interface Backend extends Disposable {
  readonly server: Server | HttpServer;
}

export async function serve(protocol: Protocol, { name, port, delayMs, isFailing }: BackendOptions): Promise<Backend> {
  const later = (respond: () => void): unknown => (delayMs === undefined ? respond() : setTimeout(respond, delayMs));
  if (protocol === "http") {
    const server = createServer((_request, response) =>
      later(() => response.writeHead(isFailing ? 500 : 200).end(name)),
    );
    await once(server.listen(port, "127.0.0.1"), "listening");
    return { server, [Symbol.dispose]: () => server.close().closeAllConnections() };
  }
  const server = new Server();
  const raw = (bytes: Buffer): Buffer => bytes;
  const addMethod = (path: string, response: Buffer): void => {
    const handle: handleUnaryCall<Buffer, Buffer> = (_call, done) =>
      later(() => done(isFailing ? { code: status.UNAVAILABLE, details: name } : null, response));
    server.register(path, handle, raw, raw, "unary");
  };
  // A google.protobuf.StringValue.
  addMethod("/interop.Backend/Name", Buffer.from([0x0a, name.length, ...Buffer.from(name)]));
  // The status SERVING, for the guide's examples.
  addMethod("/grpc.health.v1.Health/Check", Buffer.from([0x08, 1]));
  await promisify(server.bindAsync.bind(server))(`127.0.0.1:${port}`, ServerCredentials.createInsecure());
  return { server, [Symbol.dispose]: () => server.forceShutdown() };
}
