// Includes the transport of a microservice in the shutdown.

import { Server } from "node:net";
import type { QuorateService } from "../everything.ts";

/** The server of a microservice, with the members of NestJS's `CustomTransportStrategy` and `Server`. */
export interface Transport {
  listen(callback: (error?: unknown, ...results: unknown[]) => void): unknown;
  close(): unknown;
  unwrap?(): unknown;
  /** A value of NestJS's enum `Transport`, or a symbol for a custom transport. */
  readonly transportId?: number | symbol;
  options?: { readonly gracefulShutdown?: boolean; readonly gracePeriod?: number };
}

/** `Transport.GRPC`. The package `@nestjs/microservices` is optional, so the enum cannot be imported. */
const grpcTransportId = 4;
/** The longest delay of a Node.js timer. */
const maxTimerMs = 2 ** 31 - 1;

/** Returns the Node.js server of the TCP transport. The others have none, and gRPC's `unwrap` throws. */
export function netServerOf(transport: Transport): Server | undefined {
  try {
    const server = transport.unwrap?.();
    return server instanceof Server ? server : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Whether the option `gracefulShutdown` makes `close` wait for the running handlers. In NestJS 11, only gRPC does that:
 * NATS sleeps for the whole `gracePeriod` (findings/nestjs-nats-sleeps-for-grace-period.sh), and the others ignore it.
 */
const canFinishHandlers = (transport: Transport): boolean =>
  transport.transportId === grpcTransportId || "waitForHandlersInFlight" in transport;

/**
 * Makes a transport of NestJS stop taking requests before the service's signal aborts, and finish its handlers, which it
 * cuts off by default. Any other transport is left to NestJS, which closes it after the jobs and callbacks have finished.
 */
export function finishHandlersAtShutdown(transport: Transport, service: QuorateService): void {
  if (typeof transport.transportId !== "number" || transport.options?.gracefulShutdown === false) return;
  if (!canFinishHandlers(transport)) {
    service.shutdownSequence.warn(
      `a shutdown may cut off running handlers, because ${transport.constructor.name} cannot wait for them in this version of NestJS; ` +
        "upgrade @nestjs/microservices, or set drainDelay to more than your slowest handler takes",
    );
    return;
  }
  const [listen, close] = [transport.listen.bind(transport), transport.close.bind(transport)];
  let isClosing = false;
  service.shutdownSequence.closeServers.push(async (limitMs) => {
    isClosing = true;
    transport.options = { ...transport.options, gracefulShutdown: true, gracePeriod: Math.min(limitMs, maxTimerMs) };
    await close();
  });
  // A shutdown during the startup closes the transport first. Nothing would close it again.
  transport.listen = (callback) => (isClosing ? callback() : listen(callback));
  transport.close = async () => {
    await service.drain();
    // The drain has missed a transport that was connected after it.
    await (isClosing ? service.shutdownSequence.waitForServers() : close());
  };
}
