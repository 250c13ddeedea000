// Derives the next request from a redirect, as the Fetch Standard specifies.
import type { IncomingMessage } from "node:http";
import { destinationOf, type Target } from "./destination.ts";
import { FetchError } from "./fetch-error.ts";
import { StreamedBody } from "./request-body.ts";
import type { OutgoingRequest } from "./transport.ts";

const redirectStatuses = [301, 302, 303, 307, 308];

export const isRedirect = ({ statusCode = 0, headers }: IncomingMessage): boolean =>
  redirectStatuses.includes(statusCode) && headers.location !== undefined;

const bodyHeaders = ["content-encoding", "content-language", "content-length", "content-location", "content-type"];
const credentialHeaders = ["authorization", "cookie", "proxy-authorization"];

/**
 * Returns `location` by service name if it names the instance that `from` was sent to. A server builds a redirect from
 * the port that it listens on, and from `Host` or its own address.
 */
export function byServiceName(location: URL, from: URL, instance: Target, portName: string | undefined): URL {
  const scheme = location.protocol.slice(0, -1);
  const to = destinationOf(instance, portName ?? scheme);
  if ("path" in to) return location;
  const defaultPort = scheme === "https" ? 443 : 80;
  const isOwnHost = [from.hostname, to.host.toLowerCase(), `[${to.host.toLowerCase()}]`].includes(location.hostname);
  if (!isOwnHost || Number(location.port || defaultPort) !== (to.port ?? defaultPort)) return location;
  return Object.assign(new URL(location), { hostname: from.hostname, port: "" });
}

/**
 * Returns the request that follows a redirect. `isStatic`: whether the source of its body can be read again. `translate`
 * returns the URL to call for a location.
 */
export function redirected(
  request: OutgoingRequest,
  message: IncomingMessage,
  isStatic: boolean,
  translate: (location: URL) => URL,
): OutgoingRequest {
  const { statusCode, headers } = message;
  const reject = (reason: string): never => {
    throw new FetchError("REDIRECT_FAILED", request.url, reason, true);
  };
  // Node.js decodes headers as Latin-1, but servers send unescaped locations in UTF-8.
  const location = Buffer.from(headers.location!, "latin1").toString();
  const given = URL.canParse(location, request.url.href) ? new URL(location, request.url) : reject("invalid Location");
  if (!/^https?:$/.test(given.protocol) || given.username + given.password !== "") {
    reject("the redirect leads to a URL that is not HTTP or has credentials");
  }
  const url = translate(given);
  const { method } = request;
  const isGet = statusCode === 303 ? method !== "GET" && method !== "HEAD" : statusCode! <= 302 && method === "POST";
  if (!isGet && !isStatic && request.body instanceof StreamedBody)
    reject("a streamed request body cannot be sent again");
  const dropped = [...(isGet ? bodyHeaders : []), ...(url.origin === request.url.origin ? [] : credentialHeaders)];
  const kept = Object.fromEntries(Object.entries(request.headers).filter(([name]) => !dropped.includes(name)));
  return { ...request, url, headers: kept, ...(isGet ? { method: "GET", body: undefined } : {}) };
}
