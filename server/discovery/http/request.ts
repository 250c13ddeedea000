// Parses the request target.
import { HttpError } from "./response.ts";

const targetCharactersMax = 8192;

export interface HttpRequest {
  readonly query: URLSearchParams;
  /** The Host header. */
  readonly host: string | undefined;
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal;
}

/** Splits the target into path and query. The path stays percent-encoded until routing has isolated the name. */
export function parseTarget(target: string): { readonly path: string; readonly query: URLSearchParams } {
  if (target.length > targetCharactersMax) {
    throw new HttpError(414, `URI too long: the limit is ${targetCharactersMax} characters`);
  }
  const end = target.indexOf("?");
  return end < 0
    ? { path: target, query: new URLSearchParams() }
    : { path: target.slice(0, end), query: new URLSearchParams(target.slice(end)) };
}
