// Rejects calls that were meant for a crashed process whose address this one has taken over.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo, Server, Socket } from "node:net";
import type { Clock } from "../../sdk/internal/clock.ts";
import { formatDestination } from "../registry/calls/destination.ts";
import { intentHeader, rejectionHeader } from "../registry/calls/intended-instance.ts";
import { isOwnService } from "../registry/registration/own-services.ts";

/** A registration that lasts this much longer is being kept alive, for example by a sidecar, and must not be hidden. */
const guardMs = 60_000;
/** They also reveal servers that the application cannot pass, such as that of Next.js, before a request is emitted. */
const channels = ["net.server.socket", "http.server.request.start"];
const requestEvents: readonly unknown[] = ["request", "checkContinue", "checkExpectation", "upgrade"];

type Bound = Pick<AddressInfo, "port"> | string;
const portOf = (bound: Bound | null | undefined) => (typeof bound === "string" ? bound : bound?.port);

/** Guards the HTTP servers on the port or path `bound`. `configured` is the advertised address, if the user chose it. */
export function guardPort(clock: Clock, name: string, bound: Bound, configured: string | undefined): void {
  const startMs = clock.wallMs();
  const guarded = new Set<Server>();
  const isForPredecessor = (intent: string, { localAddress = "", localPort: port }: Socket): boolean => {
    const { service = "", address = "", to = "", since } = Object.fromEntries(new URLSearchParams(intent));
    const hosts = [localAddress.replace(/^::ffff:/, ""), configured ?? "localhost"];
    const own = [configured, `unix:${portOf(bound)}`, ...hosts.map((host) => formatDestination({ host, port }))];
    // A request that was sent to another address has been forwarded here on purpose.
    return own.includes(to) && Number(since) < startMs && service !== name && !isOwnService(service, address);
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
