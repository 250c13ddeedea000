// CSRF and DNS rebinding protection. Any site open in the browser can send requests to the console, and a hostile DNS
// name that resolves to 127.0.0.1 makes them same-origin. Every request must therefore have an allowed Host header, and
// API requests must carry a custom header that cross-origin pages cannot send.
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";

/**
 * Sent with every API request. A cross-origin request with this header needs a CORS preflight, which the console
 * rejects.
 */
export const csrfHeader = "quorate-console";

/** Host names allowed in addition to IP addresses and `localhost`, which an attacker cannot rebind. */
export type HostNames = ReadonlySet<string>;

/** Extracts the host from a `Host` header, without the port and IPv6 brackets. */
function hostOf(header: string): string {
  const match = /^(?:\[([^\]]+)\]|([^:]*))(?::\d+)?$/.exec(header);
  return (match?.[1] ?? match?.[2] ?? "").toLowerCase();
}

/** Returns the request's host if it is not allowed, and `undefined` otherwise. */
export function disallowedHost({ headers }: IncomingMessage, names: HostNames): string | undefined {
  const host = hostOf(headers.host ?? "");
  return isIP(host) !== 0 || host === "localhost" || host.endsWith(".localhost") || names.has(host) ? undefined : host;
}

/** Reports whether a request comes from the console's own UI. */
export function isFromConsoleUi({ headers }: IncomingMessage): boolean {
  if (headers[csrfHeader] === undefined) return false;
  const site = headers["sec-fetch-site"];
  if (site !== undefined && site !== "same-origin") return false;
  const { origin, host } = headers;
  return origin === undefined || origin === `http://${host}` || origin === `https://${host}`;
}
