// Applies --cors and --host-whitelist to HTTP requests.
import { type AllowedSites, checkRequest, corsHeaders } from "../../../lib/net/foreign-requests.ts";
import { withoutBrackets } from "../../../lib/net/host-port.ts";
import { discardBody, type HttpHandler, type HttpResponse, textResponse } from "../../transport/http/http-handler.ts";

export interface HttpAccess {
  /** Origins whose web pages may send requests, or `*` for any. An empty list allows none. */
  readonly corsOrigins: readonly string[];
  /**
   * The only Host header values that the client URLs accept without TLS, or `*` for any. With an empty list, requests
   * to a loopback address and from browsers must name an IP address, a private name or a host of the member's URLs.
   */
  readonly hostWhitelist: readonly string[];
}

/** Rejects requests from foreign web pages, and answers the CORS preflights of allowed ones. */
export function guardHttp(allowed: AllowedSites, handler: HttpHandler, hostsFlag?: string): HttpHandler {
  return async (request) => {
    const { host, headers, connection } = request;
    const { isTls, localAddress } = connection;
    const header = (name: string) => headers.get(name);
    const rejection = checkRequest({ host, header, isTls, localAddress }, allowed, hostsFlag);
    if (rejection !== undefined) return textResponse(rejection.status, rejection.message);
    const cors = corsHeaders(allowed.origins, header("origin"));
    if (request.method === "OPTIONS") {
      await discardBody(request);
      return { status: 200, headers: cors };
    }
    const response = await handler(request);
    return { ...response, headers: { ...cors, ...response.headers } };
  };
}

/** Enforces an explicit --host-whitelist as etcd does: on every address, and without exceptions. */
export function requireListedHost(hostWhitelist: readonly string[], handler: HttpHandler): HttpHandler {
  if (hostWhitelist.length === 0 || hostWhitelist.includes("*")) return handler;
  return (request) => {
    const host = withoutBrackets(request.host.replace(/:\d+$/, ""));
    return request.connection.isTls || hostWhitelist.includes(host) ? handler(request) : unknownHost(host);
  };
}

/** Rejects an unknown Host header, which may indicate a DNS rebinding attack (CVE-2018-5702). */
function unknownHost(host: string): HttpResponse {
  const body = `The Host header ${JSON.stringify(host)} is not allowed.

To prevent DNS rebinding attacks (CVE-2018-5702), only known host names are served without TLS. Either
- connect with TLS, which allows any host name, or
- start the server with --host-whitelist=${host} if you control this host name.
`;
  return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body };
}
