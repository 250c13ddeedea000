// Keeps web pages away from the HTTP listeners. A browser lets any page send requests to any address, including
// loopback, and two headers give such a request away:
//
// - `Origin` names the page. Browsers send it with every write and every cross-origin read. Other clients do not.
// - `Host` names the attacker's domain if that domain was rebound to the listener's address, which makes reads same-origin.

import { isIP } from "node:net";
import { withoutBrackets } from "./host-port.ts";
import { isLoopbackHost } from "./loopback.ts";

/** The exceptions that an operator has configured. In both lists, `*` allows everything. */
export interface AllowedSites {
  /** Origins whose pages may send requests and read the responses, such as `https://app.example.com`. */
  readonly origins: readonly string[];
  /** Further host names of the listener, without ports. */
  readonly hosts: readonly string[];
}

export const noOtherSites: AllowedSites = { origins: [], hosts: [] };

export interface CheckedRequest {
  /** The `Host` header or `:authority`. Empty if the client sent neither. */
  readonly host: string;
  /** Returns a header by its lowercase name. */
  readonly header: (name: string) => string | undefined;
  readonly isTls: boolean;
  /** The address at which the connection arrived. Undefined on a Unix socket. */
  readonly localAddress: string | undefined;
}

export interface RequestRejection {
  readonly status: 403 | 421;
  readonly message: string;
}

/** Names that no attacker can register in public DNS. Sidecar proxies forward such requests to a loopback address. */
const privateName = /^[^.]*$|\.(svc|cluster\.local|internal|consul)$/;

/** Extracts the lowercase host from a `Host` header, without the port, IPv6 brackets and trailing dot. */
export const hostNameOf = (header: string): string =>
  header
    .replace(/:\d*$/, "")
    .replace(/^\[(.*)\]$|\.$/, "$1")
    .toLowerCase();

/** Whether a host name is an IP address or `localhost`, which cannot be rebound, or is one of `hosts`. */
export const isOwnHost = (name: string, hosts: readonly string[]): boolean =>
  isIP(name) !== 0 || /(^|\.)localhost$/.test(name) || hosts.some((host) => hostNameOf(host) === name);

/**
 * Returns the reason for rejecting a request, or undefined if it may be served.
 *
 * @param hostsFlag The flag that sets `allowed.hosts`, for the message.
 */
export function checkRequest(
  request: CheckedRequest,
  allowed: AllowedSites,
  hostsFlag = "--allowed-hosts",
): RequestRejection | undefined {
  const rejection = checkHost(request, allowed.hosts, hostsFlag);
  if (rejection !== undefined || !isCrossOrigin(request, allowed)) return rejection;
  const origin = request.header("origin");
  const message = `failed to serve the request: it comes from a web page of another origin; to allow that page, set --cors=${origin ?? "ORIGIN"}`;
  return { status: 403, message };
}

/** The part of {@link checkRequest} that detects DNS rebinding. TLS needs none: the certificate would not match. */
export function checkHost(
  { host, header, isTls, localAddress }: CheckedRequest,
  hosts: readonly string[],
  hostsFlag: string,
): RequestRejection | undefined {
  // Off loopback, clients may use names that the listener cannot know, so only browsers are checked there. They can
  // reach a port that is forwarded from loopback. A page that can change these two headers evades the check.
  const isBrowser = header("user-agent")?.startsWith("Mozilla/") === true && header("accept-language") !== undefined;
  if (isTls || hosts.includes("*") || !(isLoopbackHost(localAddress ?? "") || isBrowser)) return undefined;
  const name = hostNameOf(host);
  if (isOwnHost(name, hosts) || privateName.test(name)) return undefined;
  const message = `failed to serve the request: the Host header ${JSON.stringify(name)} is unknown, as in a DNS rebinding attack; if you control this name, add it to ${hostsFlag}`;
  return { status: 421, message };
}

/** Whether a request comes from a page that is neither allowed nor served at the listener's own address. */
export function isCrossOrigin({ host, header, isTls }: CheckedRequest, { origins, hosts }: AllowedSites): boolean {
  if (origins.includes("*")) return false;
  const origin = header("origin");
  // An image or a script tag sends no Origin. A link that the user follows reveals nothing to the page.
  if (origin === undefined)
    return /-site$/.test(header("sec-fetch-site") ?? "") && header("sec-fetch-mode") !== "navigate";
  if (origins.includes(origin)) return false;
  // After DNS rebinding, an attacker's page is same-origin too, so the host must also be one of the listener's.
  const isSameOrigin = origin === `http://${host}` || origin === `https://${host}`;
  return !(isSameOrigin && (isTls || isOwnHost(hostNameOf(host), hosts)));
}

/** Returns the CORS headers of the response to a request with this `Origin`. They match etcd's. */
export function corsHeaders(origins: readonly string[], requestOrigin: string | undefined): Record<string, string> {
  const isAnyOrigin = origins.includes("*");
  const origin = isAnyOrigin ? "*" : requestOrigin;
  // The response depends on the origin, so caches must key on it.
  const vary: Record<string, string> = isAnyOrigin || origins.length === 0 ? {} : { vary: "Origin" };
  if (origin === undefined || !origins.includes(origin)) return vary;
  return {
    "access-control-allow-origin": origin,
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-headers": "accept, content-type, authorization",
    ...vary,
  };
}

/** The part of Node's `IncomingMessage` that the checks need. */
interface NodeRequest {
  readonly headers: { readonly [name: string]: string | string[] | undefined };
  readonly socket: { readonly localAddress?: string | undefined; readonly encrypted?: boolean };
}

export const checkedRequestOf = ({ headers, socket }: NodeRequest): CheckedRequest => ({
  host: String(headers["host"] ?? ""),
  header: (name) => headers[name]?.toString(),
  isTls: socket.encrypted === true,
  localAddress: socket.localAddress,
});

/** An entry of an allow list in the form that requests have, or what to write instead if no request can match it. */
export type ParsedSite = string | { readonly expected: string; readonly example: string };

/** Parses a URL whose scheme may be missing. A pattern is not a URL. */
function looseUrlOf(text: string): URL | undefined {
  const url = text.includes("://") ? text : `http://${text}`;
  return URL.canParse(url) && !text.includes("*") ? new URL(url) : undefined;
}

/** Parses an entry of {@link AllowedSites.origins}. A path is an error, because the whole origin would be allowed. */
export function parseOrigin(text: string): ParsedSite {
  // Browsers send `null` for sandboxed pages, and `null` or `file://` for local files.
  if (["*", "null", "file://"].includes(text)) return text;
  const url = looseUrlOf(text);
  const origin = url?.host ? `${url.protocol}//${url.host}` : undefined;
  if (origin !== undefined && /^[^/]+:\/\/[^/?#@]+\/?$/.test(text)) return origin;
  const expected = "* or an origin with a scheme and without a path or wildcard";
  return { expected, example: origin ?? "https://app.example.com" };
}

/** Parses an entry of {@link AllowedSites.hosts}. A port is an error, because only the name is compared. */
export function parseHost(text: string): ParsedSite {
  const host = withoutBrackets(text);
  if (host === "*" || isIP(host) !== 0 || /^[\w.-]+$/.test(host)) return host;
  const expected = "* or an ASCII host name without a scheme, port, path or wildcard";
  return { expected, example: looseUrlOf(text)?.hostname || "etcd.example.com" };
}
