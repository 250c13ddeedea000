// Parses endpoint and proxy URLs.

import { unescape as percentDecode } from "node:querystring";
import { withoutBrackets } from "../../lib/net/host-port.ts";
import { redactUrl } from "../../lib/text/redact-url.ts";
import { splitList } from "../../lib/text/value-syntax.ts";
import { InvalidArgumentError } from "../errors.ts";

export interface Address {
  /** The normalized URL, as shown in errors and in `client.inspect()`. */
  readonly url: string;
  readonly isTls: boolean;
  /** The `:authority` of requests. */
  readonly authority: string;
  readonly target: { readonly host: string; readonly port: number } | { readonly path: string };
}

const defaultPort = 2379;

/**
 * Reads `http://host:port`, `https://host:port`, `unix:///path`, `unixs:///path` (TLS) or a bare `host:port`.
 * The port defaults to 2379.
 */
export function parseAddress(given: string): Address {
  const endpoint = given.trim();
  const unix = /^(unixs?):(?:\/\/)?(.+)$/.exec(endpoint);
  if (unix !== null) {
    const [, scheme, path] = unix as unknown as readonly [string, string, string];
    return { url: `${scheme}://${path}`, isTls: scheme === "unixs", authority: "localhost", target: { path } };
  }
  const { text, zone } = takeZone(endpoint.includes("://") ? endpoint : `http://${endpoint}`);
  // The error of `new URL` is not used as a cause, because it contains the URL.
  const invalid = (expected: string) =>
    new InvalidArgumentError(`invalid endpoint: expected ${expected}, got ${JSON.stringify(redactUrl(endpoint))}`);
  if (text.includes("@")) throw invalid("a URL without a user or password, which belong in the credentials");
  // `URL` would drop a line break, and so join the names of two hosts.
  if (/\s/.test(text)) throw invalid("commas between endpoints, and no white space in one");
  if (!URL.canParse(text)) throw invalid("a URL such as http://host:2379");
  const parsed = new URL(text);
  const isPlain = parsed.pathname === "/" && parsed.search === "" && parsed.hash === "";
  if (!["http:", "https:"].includes(parsed.protocol) || !isPlain) {
    throw invalid("an http, https, unix or unixs URL without a path, query or user");
  }
  const isTls = parsed.protocol === "https:";
  // `URL` drops the default port of its scheme, but the default here is 2379. The other scheme keeps that port.
  const written = parsed.port || new URL(text.replace(/^[^:]*/, isTls ? "http" : "https")).port;
  const port = written === "" ? defaultPort : Number(written);
  const host = withoutBrackets(parsed.hostname);
  // The IPv6 zone selects a local interface and is not sent to the server.
  const authority = `${parsed.hostname}:${port}`;
  if (zone === undefined) return { url: `${parsed.protocol}//${authority}`, isTls, authority, target: { host, port } };
  const url = `${parsed.protocol}//[${host}%${zone}]:${port}`;
  return { url, isTls, authority, target: { host: `${host}%${zone}`, port } };
}

/** Returns the endpoints of a list or of a comma-separated text. If `isTls`, one without a scheme gets `https://`. */
export const listEndpoints = (given: string | readonly string[], isTls = false): readonly string[] =>
  (typeof given === "string" ? splitList(given) : given.map((endpoint) => endpoint.trim())).map((endpoint) =>
    isTls && !/:\/\/|^unixs?:/.test(endpoint) ? `https://${endpoint}` : endpoint,
  );

/**
 * Removes the zone from an address such as `[fe80::1%eth0]`, which `URL` cannot parse. The `%` may be encoded as `%25`
 * (RFC 6874).
 */
function takeZone(endpoint: string): { readonly text: string; readonly zone: string | undefined } {
  const match = /^([^[]*\[[\da-fA-F:.]+)%(?:25(?=[^\]]))?([\w.~-]+)(\].*)$/.exec(endpoint);
  return match === null ? { text: endpoint, zone: undefined } : { text: `${match[1]}${match[3]}`, zone: match[2] };
}

/** An HTTP CONNECT proxy. */
export interface HttpProxy {
  /** The URL without credentials, for error messages. */
  readonly url: string;
  readonly target: { readonly host: string; readonly port: number };
  /** The value of the `Proxy-Authorization` header. */
  readonly authorization: string | undefined;
}

/** Parses `http://[user:password@]host[:port]`. The port defaults to 80. */
export function parseProxy(proxy: string): HttpProxy {
  const url = URL.canParse(proxy) ? new URL(proxy) : undefined;
  // The value is not quoted, because it may contain a password.
  if (url?.protocol !== "http:")
    throw new InvalidArgumentError("invalid proxy: expected a URL such as http://host:3128");
  const credentials = Buffer.from(`${percentDecode(url.username)}:${percentDecode(url.password)}`).toString("base64");
  return {
    url: url.origin,
    target: { host: withoutBrackets(url.hostname), port: Number(url.port || 80) },
    authorization: url.username === "" ? undefined : `Basic ${credentials}`,
  };
}
