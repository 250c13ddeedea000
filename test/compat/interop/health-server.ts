// The `Check` method of gRPC's health service, which Go programs can call without generated code.
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { joinHostPort } from "../../../lib/net/host-port.ts";

const same = (bytes: Buffer): Buffer => bytes;

export const healthService = {
  check: {
    path: "/grpc.health.v1.Health/Check",
    requestStream: false,
    responseStream: false,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  },
} as const;

/** The encoded response with the status SERVING. */
export const serving = Buffer.from([8, 1]);

export interface HealthServer extends AsyncDisposable {
  readonly port: number;
  readonly calls: number;
}

export async function startHealthServer(host = "127.0.0.1"): Promise<HealthServer> {
  const server = new grpc.Server();
  const port = await promisify(server.bindAsync.bind(server))(
    joinHostPort(host, 0),
    grpc.ServerCredentials.createInsecure(),
  );
  const result = { port, calls: 0, [Symbol.asyncDispose]: async () => server.forceShutdown() };
  server.addService(healthService, {
    check(_: unknown, respond: grpc.sendUnaryData<Buffer>) {
      result.calls++;
      respond(null, serving);
    },
  });
  return result;
}
