// Rejects calls that were meant for a crashed process whose address this one has taken over.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { IncomingHttpHeaders, ServerHttp2Stream } from "node:http2";
import type { Server, Socket } from "node:net";
import { splitHostPort } from "../../../lib/net/host-port.ts";
import { grpcStatus } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import { formatDestination } from "../calls/destination.ts";
import { intentHeader, rejectionHeader, rejectionReason } from "../calls/intended-instance.ts";
import { identityOf, type LocatedScope, portsOf } from "../records/endpoint-record.ts";
import { type CalledService, isOwnService } from "./own-services.ts";

/** By then, the registration of a crashed process has expired, unless its TTL is far above the default. */
const guardMs = 60_000;
/**
 * They also reveal servers that the application cannot pass, such as those of Next.js and grpc-js, before a request is
 * emitted. The last two cover connections that were accepted before the guard began.
 */
const channels = ["net.server.socket", "http.server.request.start", "http2.server.stream.created"];
const requestEvents: readonly unknown[] = ["request", "checkContinue", "checkExpectation", "upgrade", "connect"];
/** The error code of RFC 9113, section 8.7. Importing it would load `node:http2`. */
const refusedStream = 7;

interface ChannelMessage {
  readonly socket?: { readonly server?: Server };
  readonly stream?: { readonly session?: { readonly server?: Server } };
}

/** A TCP port, or the path of a Unix socket. */
type Port = number | string;

function portOf(server: Server): Port | undefined {
  const bound = server.address();
  return typeof bound === "string" ? bound : bound?.port;
}

/** A service of this process that is called at a port. */
export interface Claim {
  readonly client: Pick<Client, "clock" | "lease"> & LocatedScope;
  readonly name: string;
  /** The advertised address, if it is known. */
  readonly address: string | undefined;
  /** Whether the process certainly listens on the port. A plain registration may be for another machine. */
  readonly isServed: boolean;
}

/** Decides about the calls at one port. The claims share it, so that each lease is checked once. */
class PortGuard {
  readonly claims = new Set<Claim>();
  readonly #port: Port;
  readonly #startMs: number;
  /** The leases that were renewed after the start. Their process is a sidecar, whose registration must not be hidden. */
  readonly #renewed = new Set<string>();
  readonly #firstExpiriesMs = new Map<string, number>();
  #checking: Promise<unknown> | undefined;

  constructor(port: Port, startMs: number) {
    this.#port = port;
    this.#startMs = startMs;
  }

  isForPredecessor(intent: string, socket: Socket): boolean {
    const fields = Object.fromEntries(new URLSearchParams(intent));
    const { key, cluster, address = "", to = "", since, lease = "" } = fields;
    // Without a key, the header names no registration, so the call is treated like one that has no header.
    if (key === undefined) return false;
    if (Number(since) >= this.#startMs || this.#renewed.has(lease)) return false;
    const identity = { key, cluster };
    // A request that was sent to another address has been forwarded here on purpose.
    const claims = [...this.claims].filter((claim) => this.#addressesOf(claim, socket).includes(to));
    if (claims.length === 0 || claims.some((claim) => isClaimed(claim, identity))) return false;
    if (isOwnService(identity, address)) return false;
    // After a failed check, the next call starts another.
    this.#checking ??= Promise.allSettled([this.#check(claims[0]!, lease)]).then(() => (this.#checking = undefined));
    return true;
  }

  #addressesOf({ address, isServed }: Claim, { localAddress = "" }: Socket): readonly (string | undefined)[] {
    const port = this.#port;
    if (typeof port === "string") return [address, `unix:${port}`];
    const hosts = [
      splitHostPort(address ?? "localhost").host,
      ...(isServed ? [localAddress.replace(/^::ffff:/, "")] : []),
    ];
    return [address, ...hosts.map((host) => formatDestination({ host, port }))];
  }

  async #check({ client: { clock, lease: leases } }: Claim, lease: string): Promise<void> {
    const sentMs = clock.nowMs();
    const ttl = await leases.timeToLive(BigInt(lease));
    // A lease reports 0 for the last seconds of its life, which would look like an expiry that keeps moving.
    if (ttl === undefined || ttl.remainingMs === 0) return;
    // A new leader extends every lease, so only expiries of one term are comparable. The server rounds to seconds.
    const key = `${lease} ${ttl.header.raftTerm}`;
    const firstExpiryMs = this.#firstExpiriesMs.getOrInsert(key, clock.nowMs() + ttl.remainingMs);
    if (sentMs + ttl.remainingMs > firstExpiryMs + 1000) this.#renewed.add(lease);
  }
}

function isClaimed({ client, name }: Claim, { key, cluster }: CalledService): boolean {
  const own = identityOf(client, name);
  return key === own.key && (cluster === undefined || own.cluster === undefined || cluster === own.cluster);
}

/** The guards of the process, which need one subscription however many they are. */
const processGuards = () =>
  sharedState(globalThis, "portGuards", () => ({
    byPort: new Map<Port | undefined, PortGuard>(),
    servers: new WeakSet<Server>(),
    onMessage: intercept,
  }));

/** Returns the ports at which a registration is called. `bound` replaces that of `address`, which may be mapped to it. */
export function calledPorts(address: string | undefined, metadata: unknown, bound?: Port): readonly Port[] {
  const own = address?.startsWith("unix:") ? address.replace(/^unix:(\/\/)?/, "") : splitHostPort(address ?? "").port;
  return [...new Set([bound ?? own, ...portsOf(metadata).values()])].filter((port) => port !== undefined);
}

/** Guards this process's HTTP and gRPC servers on `ports` for a minute. Returns a function that ends that earlier. */
export function guardPorts(claim: Claim, ports: readonly Port[]): () => void {
  if (ports.length === 0) return () => undefined;
  const { byPort, onMessage } = processGuards();
  const { clock } = claim.client;
  if (byPort.size === 0) for (const channel of channels) subscribe(channel, onMessage);
  for (const port of ports) {
    byPort.getOrInsertComputed(port, () => new PortGuard(port, clock.wallMs())).claims.add(claim);
  }
  const stop = (): void => {
    timer.cancel();
    for (const port of ports) {
      const claims = byPort.get(port)?.claims;
      if (claims?.delete(claim) && claims.size === 0) byPort.delete(port);
    }
    if (byPort.size === 0) for (const channel of channels) unsubscribe(channel, onMessage);
  };
  const timer = clock.setTimer(guardMs, stop);
  return stop;
}

function intercept(message: unknown): void {
  const { byPort, servers } = processGuards();
  const { socket, stream } = message as ChannelMessage;
  const server = socket?.server ?? stream?.session?.server;
  if (!server || servers.has(server) || !byPort.has(portOf(server))) return;
  servers.add(server);
  // A listener could not keep the event from the application's listeners.
  const emit = server.emit.bind(server);
  server.emit = (event: string, ...args: unknown[]): boolean =>
    (byPort.size > 0 && reject(server, event, args)) || emit(event, ...args);
}

/** Returns whether the event was a call for a predecessor, which now has its response. */
function reject(server: Server, event: string, [first, second]: unknown[]): boolean {
  const isForPredecessor = (intent: unknown, socket: Socket | undefined): intent is string =>
    typeof intent === "string" &&
    socket !== undefined &&
    processGuards().byPort.get(portOf(server))?.isForPredecessor(intent, socket) === true;
  if (event === "stream") {
    const [stream, headers] = [first as ServerHttp2Stream, second as IncomingHttpHeaders | undefined];
    const intent = headers?.[intentHeader];
    if (!isForPredecessor(intent, stream?.session?.socket)) return false;
    rejectStream(stream, intent, headers!);
    return true;
  }
  const request = first as IncomingMessage | undefined;
  const intent = requestEvents.includes(event) && request?.headers?.[intentHeader];
  if (!isForPredecessor(intent, request?.socket)) return false;
  if (event === "upgrade" || event === "connect") rejectUpgrade(request!.socket, intent);
  // The connection stays open: closing it during an upload could discard the response.
  else (second as ServerResponse).writeHead(421, { [rejectionHeader]: intent }).end();
  return true;
}

function rejectUpgrade(socket: Socket, intent: string): void {
  const response = `HTTP/1.1 421 Misdirected Request\r\n${rejectionHeader}: ${intent}\r\nconnection: close\r\n\r\n`;
  socket.on("error", () => socket.destroy()).end(response, () => socket.destroy());
}

function rejectStream(stream: ServerHttp2Stream, intent: string, headers: IncomingHttpHeaders): void {
  // A refusal is also emitted as an error of the stream.
  stream.on("error", () => stream.destroy()).resume();
  if (stream.closed || stream.destroyed) return;
  const status = headers["content-type"]?.startsWith("application/grpc")
    ? { "content-type": "application/grpc", "grpc-status": grpcStatus.unavailable, "grpc-message": rejectionReason }
    : { ":status": 421 };
  if (new URLSearchParams(intent).has("refuse")) stream.close(refusedStream);
  else stream.respond({ ...status, [rejectionHeader]: intent }, { endStream: true });
}
