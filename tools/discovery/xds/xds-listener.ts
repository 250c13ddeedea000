// The xDS port. A client stays with a server for as long as its connection works, and reconnects to the first address
// that responds. Moving clients to another server therefore takes control of the connections, not only of the streams.
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { type ConnectionInjector, type Server, ServerCredentials } from "@grpc/grpc-js";
import { EvictionQueue } from "../../../lib/collections/eviction-queue.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { KeyPair } from "../../../lib/net/key-pair.ts";
import { bindHostOf } from "../../../lib/net/system-dual-stack.ts";
import type { KeyPairSource } from "../../../lib/net/system-https.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";

/** What happens to a new connection. */
export type Admission = "accept" | "delay" | "reject";

export interface XdsListenerOptions {
  readonly grpc: Server;
  /** Default: plaintext. */
  readonly tls: KeyPairSource | undefined;
  /** Beyond this number, a connection without a stream is closed for each new one. */
  readonly maxConnections: number;
  readonly onConnectionLimit: (peer: string) => void;
  readonly admit: () => Admission;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** gRPC tries its next address after 250 ms and uses the first that responds, so a delayed server is its last resort. */
export const handshakeDelayMs = 1_000;
/** A drained connection that its client has not closed after this long is destroyed. */
const drainTimeoutMs = 5_000;
/** An evicted connection stays open for this long, so that its client gets the status of its stream. */
export const evictionGraceMs = 100;
/** A client reconnects within this time after its first failure. */
const reconnectMs = 2_000;

const addressOf = (peer: string): string => peer.slice(0, peer.lastIndexOf(":"));

export class XdsListener {
  readonly #options: XdsListenerOptions;
  readonly #server = createServer((socket) => this.#onConnection(socket));
  /** All connections, keyed by `ADDRESS:PORT`, which is how grpc-js names a peer. */
  readonly #sockets = new Map<string, Socket>();
  /** The peers whose connection has no stream. */
  readonly #idle = new EvictionQueue<string>();
  readonly #streamCounts = new WeakMap<Socket, number>();
  /** The connections whose handshake is being delayed. */
  readonly #delayed = new Set<Socket>();
  readonly #evicted = new WeakSet<Socket>();
  /** For each address, the number of connections to reject. */
  readonly #rejections = new Map<string, { count: number; readonly expiry: Timer }>();
  /** The connections that were handed to gRPC since the last drain. */
  readonly #serving = new Set<Socket>();
  /** One for each certificate since the last drain, because their credentials are fixed. The last gets new connections. */
  readonly #injectors: ConnectionInjector[] = [];
  #keyPair: KeyPair | undefined;

  constructor(options: XdsListenerOptions) {
    this.#options = options;
    // Unusable TLS settings must fail the start, not the first connection.
    this.#currentInjector();
  }

  /** @throws The Node.js error if listening fails. */
  async listen({ host, port }: { readonly host: string; readonly port: number }): Promise<void> {
    await once(this.#server.listen({ host: await bindHostOf(host), port }), "listening");
    // Accept errors, such as EMFILE.
    this.#server.on("error", (error) => this.#options.logger.log("warn", "failed to accept connection", { error }));
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Keeps the connection of `peer` from giving way to new ones, until the returned function is called. */
  retain(peer: string): () => void {
    const socket = this.#sockets.get(peer);
    const addStreams = (added: number): void => {
      if (socket === undefined || socket.destroyed) return;
      const count = (this.#streamCounts.get(socket) ?? 0) + added;
      this.#streamCounts.set(socket, count);
      if (count === 0) this.#idle.add(addressOf(peer), peer);
      else this.#idle.delete(addressOf(peer), peer);
    };
    addStreams(1);
    return () => addStreams(-1);
  }

  /** Sends GOAWAY on all connections, so that the next stream of each client needs a new one. */
  drain(): void {
    // The injector's own `drain` would also destroy the connections that arrive during its grace period.
    for (const injector of this.#injectors.splice(0)) injector.destroy();
    for (const socket of this.#serving) this.#destroyAfter(socket, drainTimeoutMs);
    this.#serving.clear();
  }

  /** Closes the connection of `peer` and rejects its next one, which makes any client try its next address. */
  evict(peer: string): void {
    const { clock } = this.#options;
    const socket = this.#sockets.get(peer);
    const address = socket?.remoteAddress;
    if (socket === undefined || address === undefined || this.#evicted.has(socket)) return;
    this.#evicted.add(socket);
    this.#destroyAfter(socket, evictionGraceMs);
    const earlier = this.#rejections.get(address);
    earlier?.expiry.cancel();
    const expiry = clock.setTimer(reconnectMs, () => this.#rejections.delete(address));
    this.#rejections.set(address, { count: (earlier?.count ?? 0) + 1, expiry });
  }

  /** Stops listening and sends GOAWAY. Connections that remain after `timeoutMs` are destroyed. */
  async close(timeoutMs: number): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    for (const injector of this.#injectors.splice(0)) injector.destroy();
    for (const { expiry } of this.#rejections.values()) expiry.cancel();
    for (const socket of this.#delayed) socket.destroy();
    for (const socket of this.#sockets.values()) this.#destroyAfter(socket, timeoutMs);
    await closed;
  }

  #destroyAfter(socket: Socket, delayMs: number): void {
    const timer = this.#options.clock.setTimer(delayMs, () => socket.destroy());
    socket.once("close", () => timer.cancel());
  }

  #admit({ remoteAddress }: Socket): Admission {
    // A connection that is already reset has no address.
    if (remoteAddress === undefined) return "reject";
    const rejections = this.#rejections.get(remoteAddress);
    if (rejections === undefined || rejections.count === 0) return this.#options.admit();
    rejections.count--;
    return "reject";
  }

  #onConnection(socket: Socket): void {
    const admission = this.#admit(socket);
    if (admission === "reject") return void socket.destroy();
    const peer = `${socket.remoteAddress}:${socket.remotePort}`;
    this.#sockets.set(peer, socket);
    this.#idle.add(addressOf(peer), peer);
    // A reset during the delay only closes the socket.
    socket.on("error", () => undefined);
    socket.once("close", () => {
      if (this.#sockets.get(peer) === socket) {
        this.#sockets.delete(peer);
        this.#idle.delete(addressOf(peer), peer);
      }
      this.#delayed.delete(socket);
      this.#serving.delete(socket);
    });
    if (this.#sockets.size > this.#options.maxConnections) this.#closeIdle();
    if (admission === "accept") {
      this.#serve(socket);
      return;
    }
    this.#delayed.add(socket);
    const timer = this.#options.clock.setTimer(handshakeDelayMs, () => this.#serve(socket));
    socket.once("close", () => timer.cancel());
  }

  /** Closes the new connection itself if all others have streams. */
  #closeIdle(): void {
    const peer = this.#idle.shift()!;
    this.#sockets.get(peer)!.destroy();
    this.#sockets.delete(peer);
    this.#options.onConnectionLimit(peer);
  }

  #serve(socket: Socket): void {
    this.#delayed.delete(socket);
    // The client has given up, and the socket is about to close.
    if (!socket.writable) return;
    this.#serving.add(socket);
    this.#currentInjector().injectConnection(socket);
  }

  #currentInjector(): ConnectionInjector {
    const keyPair = this.#options.tls?.();
    if (this.#injectors.length === 0 || keyPair !== this.#keyPair) {
      this.#injectors.push(this.#options.grpc.createConnectionInjector(credentialsOf(keyPair)));
      this.#keyPair = keyPair;
    }
    return this.#injectors.at(-1)!;
  }
}

function credentialsOf(pair: KeyPair | undefined): ServerCredentials {
  if (pair === undefined) return ServerCredentials.createInsecure();
  return ServerCredentials.createSsl(null, [
    { cert_chain: Buffer.from(pair.cert), private_key: Buffer.from(pair.key) },
  ]);
}
