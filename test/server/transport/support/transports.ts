// Starts this transport or a nice-grpc server, so that tests can run against both.

import type { AddressInfo, Socket } from "node:net";
import { createServer } from "node:net";
import { createServer as createNiceServer } from "nice-grpc";
import type { ServiceDefinition, ServiceImplementation } from "../../../../server/transport/grpc/grpc-method.ts";
import { GrpcServer, type GrpcServerOptions } from "../../../../server/transport/grpc-server.ts";

export interface Transport {
  readonly name: "transport" | "nice-grpc";
  serve<Service extends ServiceDefinition>(
    definition: Service,
    implementation: ServiceImplementation<Service>,
  ): Promise<Served>;
}

export interface Served {
  /** `127.0.0.1:port`. */
  readonly address: string;
  readonly port: number;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Serves `server` on a port of its own. */
export async function listen(server: GrpcServer): Promise<Served> {
  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    server.accept(socket, {
      peer: `${socket.remoteAddress}:${socket.remotePort}`,
      isTls: false,
      clientCertificate: undefined,
    });
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  const { port } = listener.address() as AddressInfo;
  return {
    port,
    address: `127.0.0.1:${port}`,
    async [Symbol.asyncDispose]() {
      const closed = new Promise<void>((resolve) => listener.close(() => resolve()));
      await server.close();
      await closed;
    },
  };
}

export function ownTransport(options: GrpcServerOptions = {}): Transport {
  return {
    name: "transport",
    serve: (definition, implementation) =>
      listen(new GrpcServer({ onError: () => undefined, ...options }).add(definition, implementation)),
  };
}

export const niceGrpcTransport: Transport = {
  name: "nice-grpc",
  async serve(definition, implementation) {
    const server = createNiceServer({ "grpc.max_receive_message_length": 2 * 1024 * 1024 });
    server.add(definition as never, implementation as never);
    const port = await server.listen("127.0.0.1:0");
    return {
      port,
      address: `127.0.0.1:${port}`,
      async [Symbol.asyncDispose]() {
        server.forceShutdown();
      },
    };
  },
};

export const transports: readonly Transport[] = [ownTransport(), niceGrpcTransport];
