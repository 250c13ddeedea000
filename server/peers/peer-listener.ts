// Accepts connections from peers, verifies their handshakes and dispatches their messages and requests.

import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Counter, Metrics } from "../../lib/metrics.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { NewMemberRequest, NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import type { PeerAddress, PeerHandler } from "../core/replica/transport.ts";
import type { Member } from "../core/state/cluster/member-codec.ts";
import { boundUrl, listenOptionsOf, parseListenUrl, peerOf } from "../transport/listen-url.ts";
import { verifyAddress } from "../transport/tls/address-verifier.ts";
import { normalizeAddress } from "../transport/tls/certificate.ts";
import type { ClientVerification } from "../transport/tls/client-verifier.ts";
import { isProbe, logRejection } from "../transport/tls/handshake-errors.ts";
import type { Rejection } from "../transport/tls/rejection.ts";
import { createTlsAcceptor } from "../transport/tls/tls-acceptor.ts";
import type { TlsContext } from "../transport/tls/tls-context.ts";
import { ByteReader } from "./byte-buffer.ts";
import { FramedSocket } from "./framed-socket.ts";
import { decodeHello, encodeRejection, type Hello, type HelloResponse, maxHelloBytes, toLine } from "./hello.ts";
import { decodeNewMemberRequest } from "./join-exchange.ts";
import { endWith, readLine } from "./line-reader.ts";
import { readMessage, readRequest, writeResponse } from "./message-codec.ts";
import type { PeerVerifier } from "./peer-verifier.ts";
import type { PeerVersions } from "./peer-versions.ts";
import { receiveSnapshot } from "./snapshot-stream.ts";
import type { PeerTimeouts } from "./timeouts.ts";

/** Another protocol on the TLS peer port, which callers select by ALPN. */
export interface PeerProtocol {
  readonly name: string;
  /** Takes over a connection even if the caller's certificate was rejected. It must authenticate the caller itself. */
  serve(socket: TLSSocket, verification: ClientVerification): Promise<void>;
  /**
   * Returns the reason why a trusted certificate, which this protocol may have issued, does not permit a handshake.
   *
   * @param isForJoining False for a connection that would carry Raft messages or a snapshot.
   */
  check(commonName: string, isForJoining: boolean): string | undefined;
}

export interface PeerListenerOptions {
  readonly clusterId: bigint;
  readonly ownId: bigint;
  readonly clock: Clock;
  readonly timeouts: PeerTimeouts;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly handler: PeerHandler;
  readonly members: () => readonly Member[];
  readonly peerVerifier: PeerVerifier;
  readonly versions: PeerVersions;
  /** Maximum number of open connections. Each peer needs two, and a third for a snapshot. */
  readonly maxConnections: number;
  /** Sets `SO_REUSEPORT`. Default: false. */
  readonly reusePort?: boolean;
  /** Called with the address of each accepted peer, which this member may not know yet. */
  readonly onCaller: (caller: PeerAddress) => void;
  /** Handles a request from a member that has no ID yet. Default: the connection is closed. */
  readonly onNewMember?: (request: NewMemberRequest) => Promise<NewMemberResponse>;
  readonly protocol?: PeerProtocol | undefined;
  /** Required for `https` URLs. */
  readonly tls?: TlsContext | undefined;
  /** Whether a peer must connect from one of the hosts that its certificate names. Default: false. */
  readonly checksAddresses?: boolean;
}

/** The options of a member that has no ID yet. Its listener responds only to other such members. */
export type NewMemberListenerOptions = Omit<
  PeerListenerOptions,
  "clusterId" | "ownId" | "handler" | "members" | "peerVerifier" | "versions" | "onCaller"
> & {
  /** Called with each handshake of an existing member, whose connection is then closed. */
  readonly onHello?: (hello: Hello) => void;
};

/** What a verified peer's connection shows about its address. */
export interface Caller {
  readonly source: string;
  readonly advertisedUrls: readonly string[];
}

export class PeerListener {
  readonly #options: PeerListenerOptions | NewMemberListenerOptions;
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  readonly #callers = new Map<bigint, Caller>();

  constructor(options: PeerListenerOptions | NewMemberListenerOptions) {
    this.#options = options;
  }

  /** Describes the newest connection from a peer, while it is open. Connections from known copies are ignored. */
  callerOf(id: bigint): Caller | undefined {
    return this.#callers.get(id);
  }

  /** Starts listening and returns the URL with the bound port. */
  async listen(url: string): Promise<string> {
    const address = parseListenUrl(url);
    const server = createServer({ noDelay: true, keepAlive: true }, this.#acceptor(address.isTls));
    const options = await listenOptionsOf(address, this.#options.reusePort ?? false);
    await once(server.listen(options), "listening");
    this.#servers.push(server);
    const taken = boundUrl(url, server);
    this.#options.logger.log("info", "serving peer traffic", { address: taken });
    return taken;
  }

  #acceptor(isTls: boolean): (socket: Socket) => void {
    if (!isTls) return (socket) => this.#accept(socket, (plain) => this.#handshake(plain));
    const { tls, protocol } = this.#options;
    if (tls === undefined) throw new Error("an https peer URL requires a certificate and a key");
    const close = (socket: Socket, rejection: Rejection): void => {
      this.#logRejection(socket, rejection);
      socket.destroy();
    };
    const startTls = createTlsAcceptor({
      tls,
      logger: this.#options.logger,
      handshakeTimeoutMs: this.#options.timeouts.acceptMs,
      ...(protocol === undefined ? {} : { protocols: [protocol.name] }),
      onVerified: (socket, verdict) => {
        if (protocol !== undefined && socket.alpnProtocol === protocol.name) {
          protocol.serve(socket, verdict).catch((error: unknown) => this.#reject(socket, String(error)));
          return;
        }
        this.#verify(socket, verdict).then(
          (rejection) => {
            if (rejection === undefined)
              this.#handshake(socket, verdict.kind === "accepted" ? verdict.certificate?.commonName : undefined);
            else this.#rejectWithReason(socket, rejection);
          },
          (error: unknown) => this.#reject(socket, String((error as Error).message)),
        );
      },
      onHandshakeFailed: close,
      onRevoked: close,
    });
    return (socket) => this.#accept(socket, startTls);
  }

  #accept(socket: Socket, start: (socket: Socket) => void): void {
    if (this.#sockets.size >= this.#options.maxConnections) {
      this.#reject(socket, "too many connections");
      return;
    }
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    // Errors are handled through the `close` event that follows them.
    socket.on("error", () => undefined);
    start(socket);
  }

  #handshake(socket: Socket, commonName = ""): void {
    this.#handleHandshake(socket, commonName).catch((error: unknown) =>
      this.#reject(socket, String((error as Error).message)),
    );
  }

  async #handleHandshake(socket: Socket, commonName: string): Promise<void> {
    const options = this.#options;
    const { clock, onNewMember } = options;
    socket.on("error", () => undefined);
    const { text, rest } = await readLine(socket, clock, maxHelloBytes, options.timeouts.acceptMs);
    const request = decodeNewMemberRequest(text);
    const hello = request === undefined || onNewMember === undefined ? decodeHello(text) : undefined;
    const reason = options.protocol?.check(commonName, hello === undefined || hello.purpose === "members");
    if (reason !== undefined) {
      this.#rejectWithReason(socket, { reason, error: reason });
      return;
    }
    if (request !== undefined && onNewMember !== undefined) {
      const identified = "peerUrls" in request ? { ...request, address: peerOf(socket), commonName } : request;
      endWith(socket, toLine(await onNewMember(identified)), clock);
      return;
    }
    if (!("handler" in options)) {
      if (hello !== undefined) options.onHello?.(hello);
      socket.destroy();
      return;
    }
    const answer = await this.#respondTo(options, hello);
    if (answer.kind !== "welcome" || hello === undefined) {
      endWith(socket, toLine(answer), clock);
      return;
    }
    socket.write(toLine(answer));
    options.onCaller({ id: hello.from, peerUrls: hello.peerUrls });
    if (hello.purpose === "stream") this.#serveStream(options, socket, rest, hello);
    else {
      await receiveSnapshot(socket, rest, clock, options.handler);
      this.#receivedBytesOf(hello.from).add(socket.bytesRead);
    }
  }

  #receivedBytesOf(peerId: bigint): Counter {
    return this.#options.metrics.counter("etcd_network_peer_received_bytes_total", { From: peerId.toString(16) });
  }

  async #respondTo(options: PeerListenerOptions, hello: Hello | undefined): Promise<HelloResponse> {
    const { clusterId, ownId, handler, members, peerVerifier, versions } = options;
    if (hello === undefined) return { kind: "refused", reason: "unknown-version" };
    if (hello.purpose === "members") return { kind: "members", clusterId, members: members(), versions: versions.own };
    if (hello.clusterId !== clusterId) return { kind: "refused", reason: "cluster-mismatch" };
    if (hello.to !== ownId) return { kind: "refused", reason: "wrong-member" };
    await peerVerifier.ready;
    const rejection = await peerVerifier.admit({ ...hello, memberId: hello.from });
    // Check this first: a removal in one history does not apply to a member of another.
    if (rejection === "other-history" || rejection === "superseded") return { kind: "refused", reason: rejection };
    // Unknown members are accepted, because this member's list may be out of date.
    if (handler.isRemoved(hello.from)) return { kind: "refused", reason: "removed" };
    if (rejection !== undefined) return { kind: "refused", reason: rejection };
    const conflict = versions.conflictWith(hello.versions);
    if (conflict !== undefined) return { kind: "refused", reason: conflict, versions: versions.own };
    const { directoryId, historyId } = peerVerifier.identity;
    return { kind: "welcome", directoryId, historyId, versions: versions.own };
  }

  #serveStream(options: PeerListenerOptions, socket: Socket, rest: Buffer, hello: Hello): void {
    const { handler, logger, ownId } = options;
    const { from, advertisedUrls = [] } = hello;
    const caller = { source: normalizeAddress(socket.remoteAddress ?? ""), advertisedUrls };
    if (!hello.isCopy) this.#callers.set(from, caller);
    const received = this.#receivedBytesOf(from);
    const framed: FramedSocket = new FramedSocket(socket, rest, {
      onFrame: (kind, payload) => {
        received.add(payload.length);
        // The peer was removed after it connected. It learns that in its next handshake.
        if (handler.isRemoved(from)) framed.close(new Error("peer was removed from the cluster"));
        else if (kind === "ping")
          framed.send("pong", (writer) => writer.number(Math.max(0, Math.floor(this.#options.clock.wallMs()))));
        else if (kind === "request") this.#handleRequest(handler, framed, payload);
        else if (kind === "messages") {
          const reader = new ByteReader(payload);
          while (reader.hasMore) {
            const message = readMessage(reader);
            if (message.from === from && message.to === ownId) handler.onMessage(message);
          }
        }
      },
      onClosed: (reason) => {
        if (this.#callers.get(from) === caller) this.#callers.delete(from);
        if (reason !== undefined)
          logger.log("warn", "incoming peer connection failed", { peer: from.toString(16), reason: reason.message });
      },
    });
  }

  #handleRequest(handler: PeerHandler, framed: FramedSocket, payload: Buffer): void {
    const reader = new ByteReader(payload);
    const id = reader.uint32();
    handler.onRequest(readRequest(reader)).then(
      (response) =>
        framed.send("response", (writer) => {
          writer.uint32(id);
          writeResponse(writer, response);
        }),
      (error: unknown) => {
        this.#options.logger.log("error", "failed to handle peer request", { error: String(error) });
        framed.close();
      },
    );
  }

  /** Returns the reason for rejecting the peer's certificate, or undefined if it is acceptable. */
  async #verify(socket: TLSSocket, verdict: ClientVerification): Promise<Rejection | undefined> {
    if (verdict.kind === "rejected") return verdict.rejection;
    if (verdict.certificate === undefined || this.#options.checksAddresses !== true) return undefined;
    // Bound the DNS lookups, because the peer is waiting for its handshake response.
    const timer = this.#options.clock.setTimer(this.#options.timeouts.acceptMs, () => socket.destroy());
    try {
      return await verifyAddress(socket, verdict.certificate);
    } finally {
      timer.cancel();
    }
  }

  /** Rejects a connection and sends the reason to the peer. */
  #rejectWithReason(socket: Socket, rejection: Rejection): void {
    this.#logRejection(socket, rejection);
    endWith(socket, encodeRejection(rejection.reason), this.#options.clock);
  }

  #reject(socket: Socket, reason: string): void {
    this.#logRejection(socket, { reason, error: reason });
    socket.destroy();
  }

  #logRejection(socket: Socket, rejection: Rejection): void {
    logRejection(this.#options.logger, isProbe(socket) ? "debug" : "warn", "peer", socket, rejection);
  }

  async close(): Promise<void> {
    const closed = this.#servers.splice(0).map((server) => new Promise((resolve) => server.close(resolve)));
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all(closed);
  }
}
