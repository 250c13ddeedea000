// Connects to a peer URL, with TLS if the scheme requires it, and performs the handshake.

import { connect as connectTcp, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { withLookupHints } from "../../lib/net/own-address.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { parseListenUrl } from "../transport/listen-url.ts";
import { PeerProtocolError } from "./byte-buffer.ts";
import { decodeHelloResponse, encodeHello, type Hello, type HelloResponse, maxHelloBytes } from "./hello.ts";
import { type Line, readLine } from "./line-reader.ts";
import type { PeerClientTls } from "./peer-tls.ts";

export interface DialOptions {
  readonly clock: Clock;
  /** TLS options for `https` and `unixs` URLs. Called for each connection, because certificates can be rotated. */
  readonly tls?: (() => Promise<PeerClientTls>) | undefined;
  readonly timeoutMs: number;
}

export interface Dialled {
  readonly socket: Socket;
  readonly response: HelloResponse;
  /** Bytes that arrived after the handshake response. */
  readonly rest: Buffer;
}

/** @throws PeerProtocolError if the connection fails, or the response is missing or invalid. */
export async function dial(url: string, hello: Hello, options: DialOptions): Promise<Dialled> {
  const { socket, text, rest } = await exchangeLines(url, encodeHello(hello), options);
  try {
    return { socket, response: decodeHelloResponse(text), rest };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/**
 * Connects, sends one line and reads one line. The caller must close the socket.
 *
 * @throws PeerProtocolError if the connection fails or the response is missing.
 */
export async function exchangeLines(
  url: string,
  line: string,
  options: DialOptions,
): Promise<Line & { socket: Socket }> {
  const tls = parseListenUrl(url).isTls ? await options.tls?.() : undefined;
  const socket = open(url, tls);
  // `readLine` handles errors only while it waits, and an `error` event without a listener would throw.
  socket.on("error", () => undefined);
  try {
    socket.write(line);
    return { socket, ...(await readLine(socket, options.clock, maxHelloBytes, options.timeoutMs)) };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Whether a dial failed because nothing listens at the address, or a firewall rejects connections to it. */
export function isConnectionRefused(error: unknown): boolean {
  const { cause } = error as Error;
  // A host name with several addresses fails only after all have been tried.
  const causes: readonly unknown[] = cause instanceof AggregateError ? cause.errors : [cause];
  return causes.some((each) => (each as NodeJS.ErrnoException | undefined)?.code === "ECONNREFUSED");
}

function open(url: string, tlsOptions: PeerClientTls | undefined): Socket {
  const { isTls, target } = parseListenUrl(url);
  const address = target.kind === "unix" ? { path: target.path } : { host: target.host, port: target.port };
  const common = { ...withLookupHints(address), noDelay: true, keepAlive: true } as const;
  if (!isTls) return connectTcp(common);
  if (tlsOptions === undefined) throw new PeerProtocolError(`${url} requires TLS, but peer TLS is not configured`);
  const serverName = target.kind === "tcp" && isIP(target.host) === 0 ? { servername: target.host } : {};
  const { verify, ...tls } = tlsOptions;
  const socket = connectTls({ ...common, ...serverName, ...tls });
  return socket.once("secureConnect", () => {
    const fault = verify?.(socket);
    if (fault !== undefined) socket.destroy(fault);
  });
}
