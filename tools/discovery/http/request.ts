// Parses the request target and body.
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { HttpError } from "./response.ts";

const maxTargetCharacters = 8192;
const maxBodyBytes = 64 * 1024;

export interface HttpRequest {
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  /** The client's IP address. */
  readonly remoteAddress: string;
  /** The `host:port` at which the client reached this server. */
  readonly localAddress: string;
  /** @throws {HttpError} 400 or 413. */
  readJson(): Promise<unknown>;
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal;
}

/** Splits the target into path and query. The path stays percent-encoded until routing has isolated the name. */
export function parseTarget(target: string): { readonly path: string; readonly query: URLSearchParams } {
  if (target.length > maxTargetCharacters) {
    throw new HttpError(414, `URI too long: the limit is ${maxTargetCharacters} characters`);
  }
  const end = target.indexOf("?");
  return end < 0
    ? { path: target, query: new URLSearchParams() }
    : { path: target.slice(0, end), query: new URLSearchParams(target.slice(end)) };
}

/** Reads a boolean parameter as Consul does: without a value it is true. */
export function isEnabled(query: URLSearchParams, name: string): boolean {
  const value = query.get(name)?.toLowerCase() ?? "false";
  if (["", "1", "t", "true"].includes(value)) return true;
  if (["0", "f", "false"].includes(value)) return false;
  throw new HttpError(400, `Invalid value for ?${name}: expected true or false`);
}

/** Reads a JSON body whatever its Content-Type, which Consul clients omit or set to `text/plain`. */
export async function readJson(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      bytes += (chunk as Buffer).length;
      if (bytes > maxBodyBytes) break;
      chunks.push(chunk as Buffer);
    }
    if (bytes <= maxBodyBytes) return parseLimitedJson(Buffer.concat(chunks).toString());
  } catch (error) {
    throw new HttpError(400, `failed to decode the request body: ${(error as Error).message}`);
  }
  // Discard the rest, so that the client can finish sending and then read the response.
  request.resume();
  throw new HttpError(413, `request body too large: the limit is ${maxBodyBytes} bytes`);
}
