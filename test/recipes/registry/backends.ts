// HTTP and gRPC servers on loopback for the tests of calls by service name.
import { once } from "node:events";
import { createServer, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import * as grpc from "@grpc/grpc-js";
import type { LoadBalancingStrategy, Registry } from "../../../recipes/index.ts";

export interface Backend extends Disposable {
  readonly port: number;
  readonly address: string;
}

/** Starts `server` on a free port. Disposing of the result closes all connections. */
export async function listen(server: Pick<Server, "listen" | "address" | "close" | "closeAllConnections">) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const stop = (): void => {
    server.close();
    server.closeAllConnections();
  };
  return { port, address: `127.0.0.1:${port}`, [Symbol.dispose]: stop } satisfies Backend;
}

export const startHttp = (listener: RequestListener): Promise<Backend> => listen(createServer(listener));

/** An address at which connections are refused. Port 1 is privileged, so no concurrent test can bind it. */
export const deadAddress = (index = 1): string => `127.0.0.${index}:1`;

const method = <In extends boolean, Out extends boolean>(name: string, requestStream: In, responseStream: Out) => ({
  path: `/test.Ledger/${name}`,
  requestStream,
  responseStream,
  // nice-grpc accepts only objects as requests, so its tests pass the string in an array.
  requestSerialize: (text: string | readonly string[]) => Buffer.from(String(text)),
  requestDeserialize: (bytes: Uint8Array): string | readonly string[] => Buffer.from(bytes).toString(),
  responseSerialize: (text: string) => Buffer.from(text),
  responseDeserialize: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
  options: {},
});

/** A service whose messages are strings. `get` and `list` have the option that proto-loader reads from a proto file. */
export const ledgerDefinition = {
  get: { ...method("Get", false, false), options: { idempotency_level: "NO_SIDE_EFFECTS" } },
  list: { ...method("List", false, true), options: { idempotency_level: "NO_SIDE_EFFECTS" } },
  charge: method("Charge", false, false),
  chat: method("Chat", true, true),
};

export type UnaryHandler = grpc.handleUnaryCall<string, string>;

/** Serves `ledgerDefinition`. `unary` handles both `get` and `charge`. */
export async function startGrpc(
  unary: UnaryHandler,
  streams: grpc.UntypedServiceImplementation = {},
  credentials = grpc.ServerCredentials.createInsecure(),
): Promise<Backend & { readonly server: grpc.Server }> {
  const server = new grpc.Server();
  server.addService(ledgerDefinition, { get: unary, charge: unary, ...streams });
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", credentials, (error, bound) => (error === null ? resolve(bound) : reject(error)));
  });
  return { server, port, address: `127.0.0.1:${port}`, [Symbol.dispose]: () => server.forceShutdown() };
}

/** Makes a unary call with a grpc-js client. */
export function callUnary(
  client: grpc.Client,
  name: "get" | "charge",
  request = "request",
  options: grpc.CallOptions = {},
  metadata = new grpc.Metadata(),
): Promise<string> {
  const { path, requestSerialize, responseDeserialize } = ledgerDefinition[name];
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, options, (error, reply) =>
      error === null ? resolve(reply!) : reject(error),
    );
  });
}

/** Counts the results of `count` sequential calls. */
export async function tally(count: number, call: () => Promise<string>): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (let index = 0; index < count; index++) {
    const result = await call();
    counts[result] = (counts[result] ?? 0) + 1;
  }
  return counts;
}

/** A strategy that picks the first candidate, so that a test decides by instance ID where a call goes first. */
export const inOrder: LoadBalancingStrategy = (candidates) => candidates[0]!;

/** Registers the addresses with the IDs `0`, `1` and so on. */
export async function registerAll(registry: Registry, service: string, ...addresses: readonly string[]) {
  return Promise.all(addresses.map((address, index) => registry.register({ service, address, id: String(index) })));
}
