// Parses listen URLs in the format of etcd's --listen-client-urls. The schemes are http, https, unix and unixs.

import { lookup } from "node:dns/promises";
import type { Server, Socket } from "node:net";
import { joinHostPort, parseHostPort } from "../../lib/net/host-port.ts";
import { bindHostOf, unmapped } from "../../lib/net/system-dual-stack.ts";

export interface ListenAddress {
  readonly isTls: boolean;
  readonly target:
    | { readonly kind: "tcp"; readonly host: string; readonly port: number }
    /** A Unix socket. A relative path is resolved against the working directory. */
    | { readonly kind: "unix"; readonly path: string };
}

/** @throws Error if `url` is not a valid listen URL. */
export function parseListenUrl(url: string): ListenAddress {
  const match = /^(https?|unixs?):\/\/([^/]*)(\/.*)?$/.exec(url);
  if (match === null)
    throw new Error(`invalid URL: expected a form like http://127.0.0.1:2379 or unix://path, got ${url}`);
  const [, scheme, authority = "", path = ""] = match;
  const isTls = scheme === "https" || scheme === "unixs";
  if (scheme === "unix" || scheme === "unixs") {
    // As in etcd, the host and path together form the file name, so both unix://a:1 and unix:///run/a are valid.
    if (authority + path === "") throw new Error(`invalid URL: expected a socket path, got ${url}`);
    return { isTls, target: { kind: "unix", path: authority + path } };
  }
  if (path !== "" && path !== "/") throw new Error(`invalid URL: must not contain a path, got ${url}`);
  const address = parseHostPort(authority);
  if (address === undefined) throw new Error(`invalid URL: expected host:port, got ${url}`);
  return { isTls, target: { kind: "tcp", ...address } };
}

export function isListenUrl(url: string): boolean {
  try {
    parseListenUrl(url);
    return true;
  } catch {
    return false;
  }
}

/** Returns the hosts and ports of `urls`, without Unix sockets. @throws Error if a URL is invalid. */
export const tcpTargetsOf = (urls: readonly string[]): { readonly host: string; readonly port: number }[] =>
  urls.map((url) => parseListenUrl(url).target).filter((target) => target.kind === "tcp");

/** Returns the options for `net.Server.listen`, except the backlog. */
export async function listenOptionsOf(
  { target }: ListenAddress,
  reusePort: boolean,
): Promise<{ path: string } | { host: string; port: number }> {
  if (target.kind === "unix") return { path: target.path };
  return { host: await resolveListenHost(target.host), port: target.port, ...(reusePort ? { reusePort: true } : {}) };
}

/** Resolves a host name to the address to bind. Prefers IPv4, because local clients usually connect to 127.0.0.1. */
export async function resolveListenHost(host: string): Promise<string> {
  return bindHostOf(host === "" ? host : (await lookup(host, { verbatim: false })).address);
}

export function peerOf({ remoteAddress, remotePort }: Socket): string {
  if (remoteAddress === undefined || remotePort === undefined) return "unknown";
  return joinHostPort(unmapped(remoteAddress), remotePort);
}

/** Returns the bound port, or undefined for a Unix socket. */
export function portOf(server: Server): number | undefined {
  const bound = server.address();
  return typeof bound === "object" && bound !== null ? bound.port : undefined;
}

/** Returns a listen URL with the port that the server is bound to, which differs if the URL has port 0. */
export function boundUrl(url: string, server: Server): string {
  const port = portOf(server);
  return port === undefined ? url : url.replace(/:\d+\/?$/, `:${port}`);
}
