// Joins and splits `host:port`. An IPv6 host has brackets in an address and in a URL, but not by itself.

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Returns a host as it stands in an address or URL. */
const withBrackets = (host: string): string => (host.includes(":") ? `[${host}]` : host);

/** Returns the host of an address or URL as sockets take it. */
export const withoutBrackets = (host: string): string =>
  host.startsWith("[") && host.endsWith("]") ? host.slice(1, -1) : host;

/** Returns `host:port`, or without a port only the host. */
export const joinHostPort = (host: string, port: number | undefined): string =>
  port === undefined ? withBrackets(host) : `${withBrackets(host)}:${port}`;

/**
 * Splits an address without checking it. If it has no port that can be separated, as a bare IPv6 address, all of it is the
 * host.
 */
export function splitHostPort(address: string): { readonly host: string; readonly port: number | undefined } {
  const match = /^(?:\[([^\]]+)\]|([^:]*))(?::(\d{1,5}))?$/.exec(address);
  if (match === null) return { host: address, port: undefined };
  return { host: match[1] ?? match[2] ?? "", port: match[3] === undefined ? undefined : Number(match[3]) };
}

/**
 * Parses `host:port`, `[::1]:port` or `:port`, as users type them. The port is required unless `defaultPort` is given.
 * Returns `undefined` if the text is invalid.
 */
export function parseHostPort(text: string, defaultPort?: number): HostPort | undefined {
  const { host, port = defaultPort } = splitHostPort(text);
  const isValidHost = text.startsWith("[") ? /^[0-9a-fA-F:.%]+$/.test(host) : !/[:[\]/]/.test(host);
  return isValidHost && port !== undefined && port <= 65_535 ? { host, port } : undefined;
}
