// Rejects calls that were meant for a crashed process whose address this one has taken over.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo, Server, Socket } from "node:net";
import type { Client } from "../../sdk/index.ts";
import { formatDestination } from "../registry/calls/destination.ts";
import { intentHeader, rejectionHeader } from "../registry/calls/intended-instance.ts";
import { isOwnService } from "../registry/registration/own-services.ts";

/** By then, the registration of a crashed process has expired, unless its TTL is far above the default. */
const guardMs = 60_000;
/** They also reveal servers that the application cannot pass, such as that of Next.js, before a request is emitted. */
const channels = ["net.server.socket", "http.server.request.start"];
const requestEvents: readonly unknown[] = ["request", "checkContinue", "checkExpectation", "upgrade"];

type Bound = Pick<AddressInfo, "port"> | string;
const portOf = (bound: Bound | null | undefined) => (typeof bound === "string" ? bound : bound?.port);

/** Guards the HTTP servers on the port or path `bound`. `configured` is the advertised address, if the user chose it. */
export function guardPort(
  { clock, lease: leases }: Pick<Client, "clock" | "lease">,
  name: string,
  bound: Bound,
  configured: string | undefined,
): void {
  const startMs = clock.wallMs();
  const guarded = new Set<Server>();
  /** The leases that were renewed after the start. Their process is a sidecar, whose registration must not be hidden. */
  const renewed = new Set<string>();
  const firstExpiriesMs = new Map<string, number>();
  let checking: Promise<unknown> | undefined;
  const check = async (lease: string): Promise<void> => {
    const sentMs = clock.nowMs();
    const ttl = await leases.timeToLive(BigInt(lease));
    if (ttl === undefined) return;
    // A new leader extends every lease, so only expiries of one term are comparable. The server rounds to seconds.
    const key = `${lease} ${ttl.header.raftTerm}`;
    if (!firstExpiriesMs.has(key)) firstExpiriesMs.set(key, clock.nowMs() + ttl.remainingMs);
    if (sentMs + ttl.remainingMs > firstExpiriesMs.get(key)! + 1000) renewed.add(lease);
  };
  const isForPredecessor = (intent: string, { localAddress = "", localPort: port }: Socket): boolean => {
    const { service = "", address = "", to = "", since, lease = "" } = Object.fromEntries(new URLSearchParams(intent));
    const hosts = [localAddress.replace(/^::ffff:/, ""), configured ?? "localhost"];
    const own = [configured, `unix:${portOf(bound)}`, ...hosts.map((host) => formatDestination({ host, port }))];
    // A request that was sent to another address has been forwarded here on purpose.
    const isForOther = own.includes(to) && service !== name && !isOwnService(service, address);
    if (!isForOther || Number(since) >= startMs || renewed.has(lease)) return false;
    // After a failed check, the next call starts another.
    checking ??= Promise.allSettled([check(lease)]).then(() => (checking = undefined));
    return true;
  };
  const onSocket = (message: unknown): void => {
    const { server } = (message as { socket: { server?: Server } }).socket;
    if (!server || guarded.has(server) || portOf(server.address()) !== portOf(bound)) return;
    guarded.add(server);
    // A listener could not keep the event from the application's listeners.
    const emit = server.emit.bind(server);
    server.emit = (event: string, ...args: unknown[]): boolean => {
      const request = args[0] as IncomingMessage;
      const intent = guarded.has(server) && requestEvents.includes(event) && request?.headers?.[intentHeader];
      if (typeof intent !== "string" || !isForPredecessor(intent, request.socket)) return emit(event, ...args);
      if (event === "upgrade") rejectUpgrade(request.socket, intent);
      // The connection stays open: closing it during an upload could discard the response.
      else (args[1] as ServerResponse).writeHead(421, { [rejectionHeader]: intent }).end();
      return true;
    };
  };
  for (const channel of channels) subscribe(channel, onSocket);
  clock.setTimer(guardMs, () => {
    for (const channel of channels) unsubscribe(channel, onSocket);
    guarded.clear();
  });
}

function rejectUpgrade(socket: Socket, intent: string): void {
  const response = `HTTP/1.1 421 Misdirected Request\r\n${rejectionHeader}: ${intent}\r\nconnection: close\r\n\r\n`;
  socket.on("error", () => socket.destroy()).end(response, () => socket.destroy());
}
