// Listens on the client URLs, terminates TLS, detects each connection's protocol, and passes the connection to the gRPC
// server (HTTP/2) or to the HTTP/1.1 adapter.

import type { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { EvictionQueue } from "../../lib/collections/eviction-queue.ts";
import { type StructuredLogger, silentLogger } from "../../lib/log/logger.ts";
import { joinHostPort } from "../../lib/net/host-port.ts";
import { unmapped } from "../../lib/net/system-dual-stack.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import { addressOf, type ClientCertificate, type ConnectionInfo } from "./call-context.ts";
import type { ConnectionAccounts, EvictableConnections } from "./connection-account.ts";
import type { GrpcServer } from "./grpc-server.ts";
import type { HttpHandler } from "./http/http-handler.ts";
import { Http1Adapter } from "./http/http1-adapter.ts";
import { type Protocol, sniffProtocol } from "./http/protocol-sniffer.ts";
import { boundUrl, listenOptionsOf, parseListenUrl, peerOf, portOf } from "./listen-url.ts";
import type { ClientVerification } from "./tls/client-verifier.ts";
import { isProbe, logRejection } from "./tls/handshake-errors.ts";
import { HandshakeLimiter } from "./tls/handshake-limiter.ts";
import { rejectConnection } from "./tls/reject-connection.ts";
import type { Rejection } from "./tls/rejection.ts";
import { createTlsAcceptor } from "./tls/tls-acceptor.ts";
import type { TlsContext } from "./tls/tls-context.ts";

/** Decides whether a verified client certificate may be used, for as long as its connection is open. */
export interface CertificateGuard {
  /** Returns the reason for rejecting the connection. Otherwise it may call `evict` later, once. */
  admit(socket: Socket, leaf: X509Certificate, evict: (rejection: Rejection) => void): Rejection | undefined;
}

export interface ConnectionMuxOptions {
  readonly certificateGuard?: CertificateGuard;
  /** Called for each connection with a verified client certificate. */
  readonly onClientCertificate?: (socket: Socket, leaf: X509Certificate, commonName: string, address: string) => void;
  /** Called for each client that is rejected because its certificate, which a trusted CA has signed, has expired. */
  readonly onExpiredCertificate?: (leaf: X509Certificate, address: string) => void;
  /**
   * Charges connections to their users. `none` is for a listener whose clients never authenticate: at the connection limit, any of
   * them may be closed for a new one. Default: a connection is trusted once its protocol is known.
   */
  readonly accounts?: ConnectionAccounts | "none";
  readonly grpc: GrpcServer;
  /** Handles HTTP/1.1 requests. Pass the same handler to the gRPC server for HTTP/2. Default: HTTP/1.1 is rejected. */
  readonly http?: HttpHandler;
  /** Required for `https` and `unixs` URLs. */
  readonly tls?: TlsContext | undefined;
  /** Sets SO_REUSEPORT, so that other processes can listen on the same ports. Default: false. */
  readonly reusePort?: boolean;
  /**
   * Serves only HTTP/1.1 until {@link ConnectionMux.onStarted}. HTTP/2 connections are closed before their handshake
   * completes, so gRPC clients use another endpoint instead of sending requests that would fail. Default: false.
   */
  readonly isStarting?: boolean;
  readonly logger?: StructuredLogger;
  readonly clock?: Clock;
  readonly onError?: (error: unknown, path: string) => void;
  /** Called for each rejected connection, for metrics. The details are logged. */
  readonly onRejected?: (kind: RejectionKind) => void;
}

/** The reason why a connection was rejected. */
export type RejectionKind =
  /** Too many connections or pending TLS handshakes. */
  | "limit"
  /** The TLS handshake failed or timed out. */
  | "handshake"
  /** The client certificate is missing, untrusted or revoked, or its name is not allowed. */
  | "certificate"
  /** The client used a protocol that this listener does not serve, or sent no data. */
  | "protocol";

/** The protocols that a listener serves. --listen-client-http-urls separates HTTP from gRPC. */
export type ServedProtocols = "all" | "grpc" | "http";

export interface Listener {
  /** The listen URL, with the port that was actually bound. */
  readonly url: string;
  /** Undefined for a Unix socket. */
  readonly port: number | undefined;
}

/** A bound address. A plaintext URL and a TLS URL may share it. */
interface Binding {
  readonly server: Server;
  /** The protocols served without TLS. Undefined if the address accepts only TLS. */
  plain: ServedProtocols | undefined;
  startTls: ((socket: Socket) => void) | undefined;
}

type BindOptions = Awaited<ReturnType<typeof listenOptionsOf>>;

// These messages match etcd's, because tools wait for them in the log.
const secureText = "serving client traffic securely";
const plainText = "serving client traffic insecurely; this is strongly discouraged!";
const trafficNames: { readonly [S in ServedProtocols]: string } = { all: "grpc+http", grpc: "grpc", http: "http" };

/**
 * Maximum length of the kernel's accept queue. The kernel lowers it to `net.core.somaxconn`, which is what etcd gets. A client
 * that finds the queue full retries only after a second or more.
 */
const listenBacklog = 65_535;

/** How long the calls in flight on an evicted connection may take. */
const evictionTimeoutMs = 5000;

export class ConnectionMux {
  readonly #options: ConnectionMuxOptions;
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #http: Http1Adapter | undefined;
  readonly #handshakes: HandshakeLimiter;
  readonly #servers: Server[] = [];
  /** Keyed by `host:port` or socket path. */
  readonly #bindings = new Map<string, Binding>();
  readonly #sockets = new Set<Socket>();
  /** Connections whose protocol has not been detected yet. */
  readonly #undecided = new Set<Socket>();
  /** The undecided and the rejected connections, and all others if `accounts` is `none`. */
  readonly #evictable = new EvictionQueue<Socket>();
  /** Logs the listeners that were opened while starting; undefined once gRPC is served. */
  #announcements: (() => void)[] | undefined;
  #closedCount = 0;
  #isClosed = false;

  constructor(options: ConnectionMuxOptions) {
    this.#options = options;
    if (options.isStarting === true) this.#announcements = [];
    this.#clock = options.clock ?? systemClock;
    this.#logger = (options.logger ?? silentLogger).child("transport/connection-mux");
    const { limits } = options.grpc;
    this.#handshakes = new HandshakeLimiter(
      limits.maxHandshakes,
      limits.maxHandshakesPerAddress,
      this.#clock,
      (socket) => this.#reject(socket, "limit", "too many pending TLS handshakes"),
    );
    if (options.http === undefined) return;
    this.#http = new Http1Adapter({
      handler: options.http,
      limits,
      isCongested: () => options.grpc.isCongested,
      clock: this.#clock,
      onError:
        options.onError ??
        ((error, path) => this.#logger.log("error", "failed to handle HTTP request", { path, error })),
    });
  }

  /** Number of open connections, of any protocol. */
  get connectionCount(): number {
    return this.#sockets.size;
  }

  /** Number of connections that have closed so far. */
  get closedCount(): number {
    return this.#closedCount;
  }

  /** Number of TLS handshakes in progress. */
  get handshakeCount(): number {
    return this.#handshakes.size;
  }

  /**
   * Starts listening on `url`. As in etcd, a plaintext URL and a TLS URL may share an address; the first byte of each
   * connection selects between them.
   *
   * @throws Error if the URL is invalid, requires TLS that is not configured, or its address is in use.
   */
  async listen(url: string, serves: ServedProtocols = "all"): Promise<Listener> {
    const address = parseListenUrl(url);
    const scheme = address.isTls ? { startTls: this.#tlsStarter(serves) } : { plain: serves };
    const target = await listenOptionsOf(address, this.#options.reusePort ?? false);
    let binding = this.#bindings.get(bindingKey(target));
    if (binding !== undefined && (address.isTls ? binding.startTls : binding.plain) === undefined) {
      Object.assign(binding, scheme);
    } else binding = await this.#bind(url, target, scheme);
    const taken = boundUrl(url, binding.server);
    const announce = (): void =>
      this.#logger.log("info", address.isTls ? secureText : plainText, {
        traffic: trafficNames[serves],
        address: taken,
      });
    if (this.#announcements === undefined) announce();
    else this.#announcements.push(announce);
    return { url: taken, port: portOf(binding.server) };
  }

  async #bind(url: string, target: BindOptions, scheme: Partial<Binding>): Promise<Binding> {
    const server = createServer({ noDelay: true, keepAlive: true }, (socket) => this.#accept(socket, binding));
    const binding: Binding = { server, plain: undefined, startTls: undefined, ...scheme };
    await bind(server, target);
    if (this.#isClosed) {
      server.close();
      throw new Error(`failed to listen on ${url}: the server is closed`);
    }
    this.#servers.push(server);
    this.#bindings.set(bindingKey("path" in target ? target : { ...target, port: portOf(server)! }), binding);
    server.on("error", (error) => this.#logger.log("error", "failed to accept connections", { url, error }));
    return binding;
  }

  /** Starts serving HTTP/2. See {@link ConnectionMuxOptions.isStarting}. */
  onStarted(): void {
    for (const announce of this.#announcements ?? []) announce();
    this.#announcements = undefined;
  }

  /**
   * Shuts down gracefully: stops listening, waits up to `timeoutMs` for in-flight calls, then closes the remaining
   * connections. Idle HTTP/2 connections are closed earlier, after one to two `idleMs` periods (default: `timeoutMs`).
   */
  async drain(timeoutMs: number, idleMs: number = timeoutMs): Promise<void> {
    this.#isClosed = true;
    const closed = this.#stopListening();
    this.#http?.drain();
    for (const socket of [...this.#undecided]) socket.destroy();
    this.#handshakes.closeAll();
    const timer = this.#clock.setTimer(timeoutMs, () => this.#destroyAll());
    await this.#options.grpc.drain(timeoutMs, idleMs);
    await closed;
    timer.cancel();
    await this.close();
  }

  /** Closes all listeners and connections immediately. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const closed = this.#stopListening();
    this.#http?.close();
    this.#destroyAll();
    await this.#options.grpc.close();
    await closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Resolves when all listeners and all their connections are closed. */
  async #stopListening(): Promise<void> {
    const servers = this.#servers.splice(0);
    this.#bindings.clear();
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  #destroyAll(): void {
    for (const socket of [...this.#sockets]) socket.destroy();
  }

  #accept(socket: Socket, { plain, startTls }: Binding): void {
    this.#options.grpc.onAccepted();
    if (!this.#admit(socket)) return;
    if (plain === undefined) startTls?.(socket);
    else this.#sniff(socket, infoOf(socket, false, undefined), plain, startTls);
  }

  /** Registers the connection, or rejects it and returns false if the connection limit is reached. */
  #admit(socket: Socket): boolean {
    const isFull = this.#sockets.size >= this.#options.grpc.limits.maxConnections;
    if (this.#isClosed || (isFull && !this.#makeRoom())) {
      this.#reject(socket, "limit", "too many connections");
      return false;
    }
    this.#sockets.add(socket);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#closedCount += 1;
    });
    // Every error is followed by a "close" event, which the socket's owner handles.
    socket.on("error", () => undefined);
    return true;
  }

  /** Closes a connection that has not authenticated, because the new one may be root's. Returns false if there is none. */
  #makeRoom(): boolean {
    const { accounts } = this.#options;
    const evictOwn = (): boolean => {
      const socket = this.#evictable.shift();
      if (socket === undefined) return false;
      this.#reject(socket, "limit", "too many connections");
      return true;
    };
    const groups: EvictableConnections[] = [this.#handshakes, { size: this.#evictable.size, evict: evictOwn }];
    if (typeof accounts === "object") groups.push(accounts.unauthenticated);
    // A flood is in the largest group.
    return groups.sort((a, b) => b.size - a.size).some((group) => group.evict());
  }

  /** Returns `info` with the connection's account, if the server has users. */
  #openAccount(socket: Socket, info: ConnectionInfo): ConnectionInfo {
    const { accounts } = this.#options;
    if (accounts === undefined || socket.destroyed) return info;
    if (accounts === "none") {
      this.#markEvictable(socket);
      return info;
    }
    const account = accounts.open({
      address: addressOf(info.peer),
      commonName: info.clientCertificate?.commonName,
      drain: () => this.#drainConnection(socket),
      destroy: () => socket.destroy(),
    });
    socket.once("close", () => account.onClosed());
    return { ...info, account };
  }

  #markEvictable(socket: Socket): void {
    if (socket.destroyed) return;
    const address = addressOf(peerOf(socket));
    this.#evictable.add(address, socket);
    socket.once("close", () => this.#evictable.delete(address, socket));
  }

  #tlsStarter(serves: ServedProtocols): (socket: Socket) => void {
    const { tls, grpc } = this.#options;
    if (tls === undefined) throw new Error("https and unixs listen URLs require a TLS certificate and key");
    const createAcceptor = (protocols: string[]) =>
      createTlsAcceptor({
        tls,
        logger: this.#logger,
        protocols,
        handshakeTimeoutMs: grpc.limits.handshakeTimeoutMs,
        onVerified: (socket, verification) => this.#onSecure(socket, verification, serves),
        onHandshakeFailed: (socket, rejection) => this.#destroyRejected(socket, "handshake", rejection),
        onRevoked: (socket, rejection) => this.#destroyRejected(socket, "certificate", rejection),
      });
    const protocols = serves === "http" ? ["http/1.1"] : serves === "grpc" ? ["h2"] : ["h2", "http/1.1"];
    const startTls = createAcceptor(protocols);
    // Probes that offer both protocols, such as curl and the kubelet, must get HTTP/1.1 while HTTP/2 is not served.
    const startEarlyTls = this.#announcements === undefined ? startTls : createAcceptor(protocols.toReversed());
    return (socket) => {
      if (this.#handshakes.enter(socket)) (this.#announcements === undefined ? startTls : startEarlyTls)(socket);
      else this.#reject(socket, "limit", "too many pending TLS handshakes");
    };
  }

  #onSecure(socket: TLSSocket, verification: ClientVerification, serves: ServedProtocols): void {
    this.#handshakes.leave(socket.remoteAddress, socket.remotePort);
    if (verification.kind === "rejected") {
      if (verification.expired !== undefined)
        this.#options.onExpiredCertificate?.(verification.expired, addressOf(peerOf(socket)));
      this.#rejectCertificate(socket, verification.rejection);
      return;
    }
    const { certificate, chain } = verification;
    const evict = (reason: Rejection): void => {
      this.#logRejection(socket, "certificate", reason);
      this.#drainConnection(socket);
    };
    const rejection = chain[0] && this.#options.certificateGuard?.admit(socket, chain[0], evict);
    if (rejection !== undefined) {
      this.#rejectCertificate(socket, { ...rejection, user: certificate!.commonName });
      return;
    }
    const info = infoOf(socket, true, certificate);
    if (certificate !== undefined)
      this.#options.onClientCertificate?.(socket, chain[0]!, certificate.commonName, addressOf(info.peer));
    if (socket.alpnProtocol === "h2") this.#serve("h2", socket, info, serves, undefined);
    else if (socket.alpnProtocol === "http/1.1") this.#serve("http/1.1", socket, info, serves, undefined);
    else this.#sniff(socket, info, serves);
  }

  #rejectCertificate(socket: TLSSocket, rejection: Rejection): void {
    this.#logRejection(socket, "certificate", rejection);
    this.#markEvictable(socket);
    rejectConnection(socket, rejection.reason, this.#clock);
  }

  /** Closes a connection without starting another request on it. A gRPC client with other credentials loses no call. */
  #drainConnection(socket: Socket): void {
    if (!this.#options.grpc.evict(socket)) {
      socket.destroy();
      return;
    }
    const timer = this.#clock.setTimer(evictionTimeoutMs, () => socket.destroy());
    socket.once("close", () => timer.cancel());
  }

  #sniff(socket: Socket, info: ConnectionInfo, serves: ServedProtocols, startTls?: (socket: Socket) => void): void {
    const options = { clock: this.#clock, timeoutMs: this.#options.grpc.limits.handshakeTimeoutMs };
    const address = addressOf(info.peer);
    const forget = (): void => {
      this.#undecided.delete(socket);
      this.#evictable.delete(address, socket);
    };
    const onDecided = (protocol: Protocol, received: Buffer): void => {
      forget();
      if (protocol === "tls" && startTls !== undefined) {
        socket.unshift(received);
        startTls(socket);
      } else this.#serve(protocol, socket, info, serves, received);
    };
    const onUndecided = (reason: string): void => {
      forget();
      this.#reject(socket, "protocol", reason);
    };
    this.#undecided.add(socket);
    this.#evictable.add(address, socket);
    sniffProtocol(socket, options, onDecided, onUndecided);
  }

  #serve(
    protocol: Protocol,
    socket: Socket,
    info: ConnectionInfo,
    serves: ServedProtocols,
    received: Buffer | undefined,
  ): void {
    if (protocol === "h2" && this.#announcements !== undefined) socket.destroy();
    else if (protocol === "h2" && serves !== "http") {
      this.#options.grpc.accept(socket, this.#openAccount(socket, info), received);
      socket.resume();
    } else if (protocol === "http/1.1" && serves !== "grpc" && this.#http !== undefined) {
      if (received !== undefined) socket.unshift(received);
      this.#http.accept(socket, this.#openAccount(socket, info));
      socket.resume();
    } else if (protocol === "tls") this.#reject(socket, "protocol", "received a TLS handshake on a plaintext port");
    else if (protocol === "unknown") this.#reject(socket, "protocol", "unknown protocol: expected HTTP/2 or HTTP/1.1");
    else this.#reject(socket, "protocol", `${protocol} is not enabled on this listener`);
  }

  #reject(socket: Socket, kind: RejectionKind, reason: string): void {
    this.#destroyRejected(socket, kind, { reason, error: reason });
  }

  #destroyRejected(socket: Socket, kind: RejectionKind, rejection: Rejection): void {
    this.#logRejection(socket, kind, rejection);
    socket.destroy();
  }

  #logRejection(socket: Socket, kind: RejectionKind, rejection: Rejection): void {
    this.#options.onRejected?.(kind);
    const level = kind !== "limit" && isProbe(socket) ? "debug" : "warn";
    logRejection(this.#logger, level, "client", socket, rejection);
  }
}

const bindingKey = (target: BindOptions): string =>
  "path" in target ? `unix:${target.path}` : joinHostPort(target.host, target.port);

async function bind(server: Server, target: BindOptions): Promise<void> {
  const options = { ...target, backlog: listenBacklog };
  try {
    await once(server.listen(options), "listening");
  } catch (error) {
    // Remove a stale Unix socket file left by a dead process, but not one that is still in use.
    const mayBeStale = "path" in options && (error as NodeJS.ErrnoException).code === "EADDRINUSE";
    if (!mayBeStale || (await isListening(options.path))) throw error;
    await rm(options.path);
    await once(server.listen(options), "listening");
  }
}

/** Returns whether a process is listening on the Unix socket. */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on("error", () => resolve(false));
  });
}

function infoOf(socket: Socket, isTls: boolean, clientCertificate: ClientCertificate | undefined): ConnectionInfo {
  const localAddress = socket.localAddress && unmapped(socket.localAddress);
  return { peer: peerOf(socket), localAddress, isTls, clientCertificate };
}
