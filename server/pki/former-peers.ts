// Detects the cluster of a founder that has lost its CAs as well as its data. Its former peers keep dialing it, but
// cannot verify it and so never send a handshake. They are recognized by calling them back.
import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { joinHostPort } from "../../lib/net/host-port.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { listenOptionsOf, parseListenUrl, tcpTargetsOf } from "../transport/listen-url.ts";
import { normalizeAddress } from "../transport/tls/certificate.ts";
import { type EnrollmentOptions, isManagedMember } from "./enrollment-client.ts";

export interface FormerPeersOptions extends Pick<EnrollmentOptions, "clock" | "signal"> {
  readonly listenUrls: readonly string[];
  /** A caller is dialed back on the ports of these URLs, because a cluster's members normally use the same port. */
  readonly advertisedUrls: readonly string[];
  readonly listenMs: number;
}

const maxCallers = 32;
/** Limits how long a caller that does not respond can delay the start. */
const callbackTimeoutMs = 5000;

/** Returns the peer URLs of members with managed certificates whose hosts connect within `listenMs`. */
export async function findFormerPeers(options: FormerPeersOptions): Promise<string[]> {
  const { listenUrls, advertisedUrls, listenMs, clock, signal } = options;
  const callers = new Set<string>();
  const servers: Server[] = [];
  try {
    for (const url of listenUrls) {
      const server = createServer((socket) => {
        const { remoteAddress } = socket;
        if (remoteAddress !== undefined && callers.size < maxCallers) callers.add(normalizeAddress(remoteAddress));
        socket.destroy();
      });
      servers.push(server);
      await once(server.listen(await listenOptionsOf(parseListenUrl(url), false)), "listening");
    }
    await sleepUnref(clock, listenMs, signal);
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
  const ports = new Set(tcpTargetsOf(advertisedUrls).map(({ port }) => port));
  const urls = [...callers].flatMap((host) => [...ports].map((port) => `https://${joinHostPort(host, port)}`));
  const areMembers = await Promise.all(urls.map((url) => isManagedMember(url, options, callbackTimeoutMs)));
  signal.throwIfAborted();
  return urls.filter((_, index) => areMembers[index]);
}
