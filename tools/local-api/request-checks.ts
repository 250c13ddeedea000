// What every request must satisfy, and the reading of its query and body.
import { timingSafeEqual } from "node:crypto";
import type { IncomingMessage } from "node:http";
import type { z } from "zod";
import { decodeFile } from "../../lib/text/decode.ts";
import { parseLimitedJson } from "../../lib/text/json-fields.ts";
import { describeIssue } from "../../lib/text/schema-issue.ts";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { RequestError } from "./errors.ts";

/** It is not `Authorization`, which a call by name passes on. */
export const tokenHeader = "quorate-token";

export const maxHeaderBytes = 64 * 1024;
export const maxBodyBytes = 16 * 1024;
export const maxRequests = 4096;
export const maxAwaitedServices = 512;

/** The time depends on whether the lengths match, and on nothing else. The length of a random token is no secret. */
const isSame = (given: Buffer, expected: Buffer): boolean =>
  given.length === expected.length && timingSafeEqual(given, expected);

/** A segment `.` or `..` as `URL` recognizes it, or a backslash, which it takes for a slash. */
const movingSegment = /\/(\.|%2e){1,2}(\/|$)|\\/i;

/** Returns a function that throws unless a request may be served. */
export function createRequestCheck(token: string): (request: IncomingMessage) => void {
  const expected = Buffer.from(token);
  return ({ headers, url = "" }) => {
    if (headers.origin !== undefined || headers["sec-fetch-site"] !== undefined) {
      const message =
        "failed to serve the request: it has the header Origin or Sec-Fetch-Site, as a browser's requests do";
      throw new RequestError(403, "PERMISSION_DENIED", message);
    }
    if (!isSame(Buffer.from(String(headers[tokenHeader] ?? "")), expected)) {
      const message =
        "failed to serve the request: the token is missing or wrong; send QUORATECTL_API_TOKEN in the header Quorate-Token";
      throw new RequestError(401, "UNAUTHENTICATED", message);
    }
    // A program may pass on a path from its own caller, which must not lead from one service to another route.
    if (!url.startsWith("/") || url.includes("#") || movingSegment.test(url.split("?", 1)[0]!))
      throw new InvalidArgumentError(
        "invalid path: expected an absolute path without a backslash, #, or the segments . and ..",
      );
  };
}

/** @throws {InvalidArgumentError} It names the first field that does not match. */
export function validate<T>(schema: z.ZodType<T>, value: unknown, subject: "query" | "body"): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  throw new InvalidArgumentError(describeIssue(result.error.issues[0]!, subject));
}

export const hasBody = ({ headers }: IncomingMessage): boolean =>
  (headers["content-length"] ?? headers["transfer-encoding"]) !== undefined;

/** Most clients declare an empty body for a POST without one, and reading it takes as long as reading a short one. */
export const hasContent = (request: IncomingMessage): boolean =>
  hasBody(request) && request.headers["content-length"] !== "0";

export const bodyTooLarge = (maxBytes: number): RequestError =>
  new RequestError(413, "INVALID_ARGUMENT", `invalid body: it exceeds ${maxBytes} bytes`);

/** The connection outlives a body that is cut short, so that it can carry the response. The rest is then discarded. */
export async function* limitedChunks(request: IncomingMessage, maxBytes: number): AsyncGenerator<Uint8Array> {
  let sizeBytes = 0;
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      sizeBytes += chunk.length;
      if (sizeBytes > maxBytes) throw bodyTooLarge(maxBytes);
      yield chunk;
    }
  } finally {
    request.resume();
  }
}

export const readBody = async (request: IncomingMessage): Promise<Buffer> =>
  Buffer.concat(await Array.fromAsync(limitedChunks(request, maxBodyBytes)));

/** The content type is ignored, because curl and Python's urllib declare a form by default. */
export function parseBody(body: Buffer): unknown {
  try {
    return parseLimitedJson(decodeFile(body));
  } catch (error) {
    throw new InvalidArgumentError(`invalid body: expected JSON: ${(error as Error).message}`);
  }
}
