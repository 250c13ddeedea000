// Serves DNS over UDP and TCP on the same port.
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { createServer, isIPv6, type Server, type Socket } from "node:net";
import type { Logger } from "../../lib/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { Responder } from "./responder.ts";
import { MessageReader, prefixed } from "./tcp-messages.ts";

export interface DnsServerOptions {
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  readonly responder: Responder;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

const receiveBufferBytes = 4 * 1024 * 1024;
const maxConnections = 1_000;
const maxIdleMs = 10_000;
const bindAttempts = 10;

export class DnsServer {
  readonly port: number;
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #connections = new Set<Socket>();

  private constructor(udp: UdpSocket, tcp: Server, options: DnsServerOptions) {
    this.#udp = udp;
    this.#tcp = tcp;
    this.port = udp.address().port;
    const logger = options.logger.child("discovery/dns-server");
    const onFault = (error: unknown): void => logger.log("error", "failed to handle DNS query", { error });
    udp.on("error", onFault);
    tcp.on("error", onFault);
    this.#serveUdp(options, onFault);
    tcp.on("connection", (socket) => this.#serveTcp(socket, options, onFault));
  }

  static async start(options: DnsServerOptions): Promise<DnsServer> {
    const { port } = options;
    // Resolve once, so that UDP and TCP bind to the same address.
    const { address: host } = await lookup(options.host);
    for (let attempt = 1; ; attempt++) {
      const udp = await bindUdp(host, port);
      try {
        return new DnsServer(udp, await bindTcp(host, udp.address().port), options);
      } catch (error) {
        udp.close();
        // A free UDP port may be in use for TCP. Retry only if the port was chosen automatically.
        if (port !== 0 || attempt === bindAttempts) throw error;
      }
    }
  }

  async close(): Promise<void> {
    for (const socket of this.#connections) socket.destroy();
    await Promise.all([
      new Promise<void>((resolve) => this.#udp.close(resolve)),
      new Promise<void>((resolve) => this.#tcp.close(() => resolve())),
    ]);
  }

  #serveUdp({ responder, metrics }: DnsServerOptions, onFault: (error: unknown) => void): void {
    const udp = this.#udp;
    const questions = metrics.counter("quorate_discovery_dns_queries_total", { transport: "udp" });
    // Send errors are ignored: UDP clients retry lost responses.
    const send = (answer: Buffer | undefined, port: number, address: string): void => {
      if (answer !== undefined) udp.send(answer, port, address, ignore);
    };
    udp.on("message", (packet, { port, address }) => {
      questions.add(1);
      try {
        const answer = responder.respond(packet, false);
        if (answer instanceof Promise) answer.then((late) => send(late, port, address)).catch(onFault);
        else send(answer, port, address);
      } catch (error) {
        onFault(error);
      }
    });
  }

  #serveTcp(socket: Socket, { responder, metrics }: DnsServerOptions, onFault: (error: unknown) => void): void {
    const questions = metrics.counter("quorate_discovery_dns_queries_total", { transport: "tcp" });
    this.#connections.add(socket);
    socket.setTimeout(maxIdleMs, () => socket.destroy());
    socket.on("error", () => socket.destroy());
    socket.on("close", () => this.#connections.delete(socket));
    const send = (answer: Buffer | undefined): void => {
      if (answer === undefined || socket.destroyed || socket.write(prefixed(answer))) return;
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
      try {
        const answer = responder.respond(packet, true);
        if (answer instanceof Promise) answer.then(send).catch(onFault);
        else send(answer);
      } catch (error) {
        onFault(error);
      }
    });
    socket.on("data", (bytes) => reader.read(bytes));
  }
}

const ignore = (): void => undefined;

function bindUdp(host: string, port: number): Promise<UdpSocket> {
  const family = isIPv6(host) ? 6 : 4;
  const udp = createSocket({
    type: family === 6 ? "udp6" : "udp4",
    recvBufferSize: receiveBufferBytes,
    // Responses go to IP addresses. Node's default lookup would defer every send by one event loop iteration.
    lookup: (address, _, done) => done(null, address, family),
  });
  return new Promise((resolve, reject) => {
    udp.once("error", reject);
    udp.bind(port, host, () => {
      udp.off("error", reject);
      resolve(udp);
    });
  });
}

function bindTcp(host: string, port: number): Promise<Server> {
  const tcp = createServer();
  tcp.maxConnections = maxConnections;
  return new Promise((resolve, reject) => {
    tcp.once("error", reject);
    tcp.listen(port, host, () => {
      tcp.off("error", reject);
      resolve(tcp);
    });
  });
}
