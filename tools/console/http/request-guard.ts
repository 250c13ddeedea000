// CSRF and DNS rebinding protection. Any site open in the browser can send requests to the console, and a hostile DNS
// name that resolves to 127.0.0.1 makes them same-origin. Every request must therefore have an allowed Host header, and
// API requests must carry a custom header that cross-origin pages cannot send.
import type { IncomingMessage } from "node:http";
import { checkedRequestOf, hostNameOf, isCrossOrigin, isOwnHost } from "../../../lib/net/foreign-requests.ts";

/**
 * Sent with every API request. A cross-origin request with this header needs a CORS preflight, which the console
 * rejects.
 */
export const csrfHeader = "quorate-console";

/**
 * Returns the request's host if it is not allowed, and `undefined` otherwise. It is checked on every address.
 * @param names Host names allowed in addition to IP addresses and `localhost`, which an attacker cannot rebind.
 */
export function disallowedHost({ headers }: IncomingMessage, names: readonly string[]): string | undefined {
  const host = hostNameOf(headers.host ?? "");
  return isOwnHost(host, names) ? undefined : host;
}

/** Reports whether a request comes from the console's own UI. Its host must have been allowed. */
export function isFromConsoleUi(request: IncomingMessage): boolean {
  const { headers } = request;
  if (headers[csrfHeader] === undefined) return false;
  const site = headers["sec-fetch-site"];
  if (site !== undefined && site !== "same-origin") return false;
  return !isCrossOrigin(checkedRequestOf(request), { origins: [], hosts: [headers.host ?? ""] });
}
