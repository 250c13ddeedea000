// Where a member listens, read from what the user wrote.
import { unescape as percentDecode } from "node:querystring";
import { InvalidArgumentError } from "../errors.ts";

export interface Address {
  /** As it is shown in errors and in `client.inspect()`; two spellings of one address become one. */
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
export function parseAddress(endpoint: string): Address {
  const unix = /^(unixs?):(?:\/\/)?(.+)$/.exec(endpoint);
  if (unix !== null) {
    const [, scheme, path] = unix as unknown as readonly [string, string, string];
    return { url: `${scheme}://${path}`, isTls: scheme === "unixs", authority: "localhost", target: { path } };
  }
  const { text, zone } = takeZone(endpoint.includes("://") ? endpoint : `http://${endpoint}`);
  let parsed: URL;
  try {
    parsed = new URL(text);
  } catch (cause) {
    throw new InvalidArgumentError(
      `endpoint: expected a URL like http://host:2379, found ${JSON.stringify(endpoint)}`,
      {
        cause,
      },
    );
  }
  const isPlain = parsed.pathname === "/" || parsed.pathname === "";
  if (!["http:", "https:"].includes(parsed.protocol) || !isPlain || parsed.username !== "" || parsed.search !== "") {
    throw new InvalidArgumentError(
      `endpoint: expected http, https, unix or unixs with a host, a port and nothing else, found ${JSON.stringify(endpoint)}`,
    );
  }
  const isTls = parsed.protocol === "https:";
  // URL drops a port that is its scheme's default; etcd's default port is another, so only a written one counts.
  const written = /:(\d+)\/?$/.exec(text)?.[1];
  const port = written === undefined ? defaultPort : Number(written);
  const host = parsed.hostname.replace(/^\[(.*)\]$/, "$1");
  // The zone means something on this machine alone: it chooses the interface and is not sent.
  const authority = `${parsed.hostname}:${port}`;
  if (zone === undefined) return { url: `${parsed.protocol}//${authority}`, isTls, authority, target: { host, port } };
  const url = `${parsed.protocol}//[${host}%${zone}]:${port}`;
  return { url, isTls, authority, target: { host: `${host}%${zone}`, port } };
}

/**
 * Takes the zone out of an address such as `[fe80::1%eth0]`, which URL does not know. Its `%` may be written as `%25`, as
 * it must be in a URL (RFC 6874).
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
    target: { host: url.hostname.replace(/^\[(.*)\]$/, "$1"), port: Number(url.port || 80) },
    authorization: url.username === "" ? undefined : `Basic ${credentials}`,
  };
}
