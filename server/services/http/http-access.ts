// Who may call by plain HTTP: browsers from the origins that --cors names, and, without TLS, only under the host names of
// --host-whitelist. Answers and headers are etcd's.
import {
  discardBody,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
} from "../../transport/http/http-handler.ts";

export interface HttpAccess {
  /** Origins that browsers may call from; `*` for all. None: browsers stay away. */
  readonly corsOrigins: readonly string[];
  /** Host names that requests without TLS may carry; `*`, or none at all, for any. */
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
  // What is answered to one origin is not for a cache to give to another.
  const vary: Record<string, string> = isAnyOrigin ? {} : { vary: "Origin" };
  if (origin === undefined || !allowed.includes(origin)) return vary;
  return {
    "access-control-allow-origin": origin,
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-headers": "accept, content-type, authorization",
    ...vary,
  };
}

/** A page in a browser can reach a server of the local network under a name of its own choice (CVE-2018-5702). */
function unknownHost(host: string): HttpResponse {
  const body = `The Host header of this request, ${JSON.stringify(host)}, is none that this server answers to.

Without TLS only known host names are served, against DNS rebinding (CVE-2018-5702). Either
- use TLS: then any name will do, or
- start the server with --host-whitelist=${host} if the name is yours.
`;
  return { status: 421, headers: { "content-type": "text/plain; charset=utf-8" }, body };
}
