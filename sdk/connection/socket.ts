// Sets up a connected TCP or Unix socket for HTTP/2: the HTTP CONNECT tunnel, if there is a proxy, and then TLS.
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { isIP, type Socket } from "node:net";
import { checkServerIdentity, connect as connectTls } from "node:tls";
import type { TlsOptions } from "../options.ts";
import type { Address, HttpProxy } from "./address.ts";
import { secureContextOptions } from "./tls-source.ts";

/** Asks the HTTP proxy at the other end of `socket` for a tunnel to `address`. */
export async function openTunnel(socket: Socket, address: Address, proxy: HttpProxy): Promise<void> {
  const authorization = proxy.authorization === undefined ? {} : { "proxy-authorization": proxy.authorization };
  const connecting = request({
    method: "CONNECT",
    path: address.authority,
    headers: { host: address.authority, ...authorization },
    createConnection: () => socket,
  });
  const [response, , head] = (await once(connecting.end(), "connect")) as [IncomingMessage, Socket, Buffer];
  if (response.statusCode !== 200) {
    throw new Error(`CONNECT rejected with HTTP status ${response.statusCode} ${response.statusMessage}`);
  }
  // The server's SETTINGS frame may arrive together with the proxy's response.
  if (head.length > 0) socket.unshift(head);
}

/** Starts a TLS handshake on `socket`. */
export function startTls(socket: Socket, address: Address, tls: TlsOptions | undefined): Socket {
  // Certificates list IPv6 addresses without a zone.
  const host = "host" in address.target ? address.target.host.replace(/%.*$/, "") : undefined;
  // SNI does not allow IP addresses.
  const servername = tls?.serverName ?? (host === undefined || isIP(host) ? undefined : host);
  return connectTls({
    socket,
    ALPNProtocols: ["h2"],
    ...(servername === undefined ? {} : { servername }),
    ...secureContextOptions(tls ?? {}),
    // Node would take the name from the socket, which may be connected to a proxy.
    checkServerIdentity: (_, certificate) => checkServerIdentity(servername ?? host ?? "localhost", certificate),
    rejectUnauthorized: tls?.rejectUnauthorized ?? true,
  });
}
