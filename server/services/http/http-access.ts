// Enforces --cors and --host-whitelist for HTTP requests. Status codes and headers match etcd's.
import {
  discardBody,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
} from "../../transport/http/http-handler.ts";

export interface HttpAccess {
  /** Allowed CORS origins, or `*` for any. An empty list allows none. */
  readonly corsOrigins: readonly string[];
  /** Allowed Host header values for requests without TLS. `*` or an empty list allows any. */
  readonly hostWhitelist: readonly string[];
}

export function guardHttp({ corsOrigins, hostWhitelist }: HttpAccess, handler: HttpHandler): HttpHandler {
  const isAnyHost = hostWhitelist.length === 0 || hostWhitelist.includes("*");
  return async (request) => {
    const host = request.host.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
    if (!isAnyHost && !request.connection.isTls && !hostWhitelist.includes(host)) return unknownHost(host);
    const cors = corsHeaders(corsOrigins, request);
    if (request.method === "OPTIONS") {
      await discardBody(request);
      return { status: 200, headers: cors };
    }
    const response = await handler(request);
    return { ...response, headers: { ...cors, ...response.headers } };
  };
}

function corsHeaders(allowed: readonly string[], { headers }: HttpRequest): Record<string, string> {
  const isAnyOrigin = allowed.includes("*");
  const origin = isAnyOrigin ? "*" : headers.get("origin");
  // The response depends on the origin, so caches must key on it.
  const vary: Record<string, string> = isAnyOrigin ? {} : { vary: "Origin" };
  if (origin === undefined || !allowed.includes(origin)) return vary;
  return {
    "access-control-allow-origin": origin,
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-headers": "accept, content-type, authorization",
    ...vary,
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
