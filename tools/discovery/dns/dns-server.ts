// Serves DNS over UDP and TCP on the same port.

import type { Socket as UdpSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import { bindHostOf } from "../../../lib/net/system-dual-stack.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { Responder } from "./responder.ts";
import { MessageReader, prefixed } from "./tcp-messages.ts";
import { UdpSockets } from "./udp-sockets.ts";

export interface DnsServerOptions {
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  readonly responder: Responder;
  readonly metrics: Metrics;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const maxConnections = 1_000;
const maxIdleMs = 10_000;
const bindAttempts = 10;

export class DnsServer {
  readonly port: number;
  #udp: UdpSockets | undefined;
  readonly #tcp: Server;
  readonly #connections = new Set<Socket>();
  readonly #options: DnsServerOptions;

  private constructor(tcp: Server, options: DnsServerOptions) {
    this.#tcp = tcp;
    this.#options = options;
    this.port = (tcp.address() as AddressInfo).port;
    tcp.on("error", this.#onFault);
    tcp.on("connection", (socket) => this.#serveTcp(socket));
  }

  static async start(options: DnsServerOptions): Promise<DnsServer> {
    const { port } = options;
    // Resolve once, so that UDP and TCP bind to the same address.
    const host = await bindHostOf((await lookup(options.host)).address);
    for (let attempt = 1; ; attempt++) {
      const server = new DnsServer(await bindTcp(host, port), options);
      try {
        await server.#bindUdp(host);
        return server;
      } catch (error) {
        await server.close();
        // A free TCP port may be in use for UDP. Retry only if the port was chosen automatically.
        if (port !== 0 || attempt === bindAttempts) throw error;
      }
    }
  }

  async #bindUdp(host: string): Promise<void> {
    const { clock, logger } = this.#options;
    const onSocket = (socket: UdpSocket): void => this.#serveUdp(socket);
    this.#udp = await UdpSockets.open({ host, port: this.port, onSocket, clock, logger });
  }

  async close(): Promise<void> {
    for (const socket of this.#connections) socket.destroy();
    await Promise.all([this.#udp?.close(), new Promise<void>((resolve) => this.#tcp.close(() => resolve()))]);
  }

  readonly #onFault = (error: unknown): void =>
    this.#options.logger.child("discovery/dns-server").log("error", "failed to handle DNS query", { error });

  #respond(packet: Buffer, isTcp: boolean, send: (answer: Buffer | undefined) => void): void {
    try {
      const answer = this.#options.responder.respond(packet, isTcp);
      if (answer instanceof Promise) answer.then(send).catch(this.#onFault);
      else send(answer);
    } catch (error) {
      this.#onFault(error);
    }
  }

  #serveUdp(socket: UdpSocket): void {
    const questions = this.#options.metrics.counter("quorate_registry_dns_queries_total", { transport: "udp" });
    socket.on("error", this.#onFault);
    socket.on("message", (packet, { port, address }) => {
      questions.add(1);
      // Send errors are ignored: UDP clients retry lost responses.
      this.#respond(packet, false, (answer) => answer && socket.send(answer, port, address, ignore));
    });
  }

  #serveTcp(socket: Socket): void {
    const questions = this.#options.metrics.counter("quorate_registry_dns_queries_total", { transport: "tcp" });
    this.#connections.add(socket);
    socket.setTimeout(maxIdleMs, () => socket.destroy());
    socket.on("error", () => socket.destroy());
    socket.on("close", () => this.#connections.delete(socket));
    const send = (answer: Buffer | undefined): void => {
      if (answer === undefined) return void socket.destroy();
      if (socket.destroyed || socket.write(prefixed(answer))) return;
      // Backpressure. Pausing the socket is not enough, because its buffer can hold a thousand queries with responses
      // of 64 kB each.
      reader.hold();
      socket.pause();
    };
    socket.on("drain", () => {
      reader.resume();
      if (!reader.isHeld) socket.resume();
    });
    const reader = new MessageReader((packet) => {
      questions.add(1);
      this.#respond(packet, true, send);
    });
    socket.on("data", (bytes: Buffer) => reader.read(bytes));
  }
}

const ignore = (): void => undefined;

async function bindTcp(host: string, port: number): Promise<Server> {
  const tcp = createServer();
  tcp.maxConnections = maxConnections;
  await once(tcp.listen(port, host), "listening");
  return tcp;
}
