// Converts a node:http response to a `Response`.
import type { IncomingMessage } from "node:http";
import { reasonOf } from "../../errors.ts";
import { FetchError } from "./fetch-error.ts";
import { LazyResponse, toHeaders } from "./lazy-response.ts";
import { ResponseBody } from "./response-body.ts";
import type { OutgoingRequest } from "./transport.ts";

const nullBodyStatuses = [204, 205, 304];
/** The servers of Bun and Deno read a handler's response natively, so they accept only the built-in class. */
const needsBuiltIn = "Bun" in globalThis || "Deno" in globalThis;

export function toResponse(message: IncomingMessage, request: OutgoingRequest, redirected: boolean): Response {
  const { statusCode: status = 0, statusMessage: statusText = "", rawHeaders } = message;
  try {
    if (status < 200) throw new TypeError("expected a status of at least 200");
    const hasBody = request.method !== "HEAD" && !nullBodyStatuses.includes(status);
    if (!hasBody) message.resume();
    const body = hasBody ? new ResponseBody(message, request) : undefined;
    const url = request.url.origin + request.url.pathname + request.url.search;
    if (!needsBuiltIn) return LazyResponse.create({ status, statusText, url, redirected, rawHeaders }, body);
    const init = { status: Math.min(status, 599), statusText, headers: toHeaders(rawHeaders) };
    return located(new Response(body?.toStream() ?? null, init), url, redirected, status);
  } catch (error) {
    message.destroy();
    const reason = `invalid response with status ${status}: ${reasonOf(error)}`;
    throw new FetchError("CONNECTION_FAILED", request.url, reason, true, error);
  }
}

/** Sets the properties that the constructor of `Response` cannot. */
export function located(response: Response, url: string, redirected: boolean, status = response.status): Response {
  const clone = (): Response => located(Response.prototype.clone.call(response), url, redirected, status);
  return Object.defineProperties(response, {
    status: { value: status },
    type: { value: "basic" },
    url: { value: url },
    redirected: { value: redirected },
    clone: { value: clone },
  });
}

/** Releases a response that is not returned to the caller. */
export function discard(message: IncomingMessage): void {
  if (message.complete) message.resume();
  else message.destroy();
}
