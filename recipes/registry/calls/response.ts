// Converts a node:http response to a `Response`, and derives the next request from a redirect, as the Fetch Standard
// specifies.
import type { IncomingMessage } from "node:http";
import { pipeline, type Readable, Transform } from "node:stream";
import type { ReadableByteStreamController } from "node:stream/web";
import zlib from "node:zlib";
import { reasonOf } from "../../errors.ts";
import { destinationOf, type Target } from "./destination.ts";
import { FetchError } from "./fetch-error.ts";
import { StreamedBody } from "./request-body.ts";
import type { OutgoingRequest } from "./transport.ts";

const nullBodyStatuses = [204, 205, 304];
const redirectStatuses = [301, 302, 303, 307, 308];
/** A body up to this size is received even if it is never read, which frees its connection. */
const bodyBufferBytes = 64 * 1024;
const maxContentEncodings = 5;

/** Tolerates a missing trailer or an empty body, as the global fetch does. */
const createUnzip = (): Transform => zlib.createUnzip({ finishFlush: zlib.constants.Z_SYNC_FLUSH });
const createUnbrotli = (): Transform =>
  zlib.createBrotliDecompress({ finishFlush: zlib.constants.BROTLI_OPERATION_FLUSH });

/** Some servers send `deflate` without the zlib wrapper. Such a body gets the wrapper's header, and needs no trailer. */
function addZlibHeader(): Transform {
  let isFirst = true;
  return new Transform({
    transform(chunk: Buffer, _, done) {
      const isRaw = isFirst && chunk.length > 0 && (chunk[0]! & 0x0f) !== 8 && chunk[0] !== 0x1f;
      isFirst &&= chunk.length === 0;
      done(null, isRaw ? Buffer.concat([Buffer.of(0x78, 0x9c), chunk]) : chunk);
    },
  });
}

const decoders = new Map<string, readonly (() => Transform)[]>([
  ["gzip", [createUnzip]],
  ["x-gzip", [createUnzip]],
  ["deflate", [addZlibHeader, createUnzip]],
  ["br", [createUnbrotli]],
  ["zstd", [() => zlib.createZstdDecompress()]],
]);

export function toResponse(message: IncomingMessage, request: OutgoingRequest, isRedirected: boolean): Response {
  const { statusCode: status = 0, statusMessage: statusText = "", rawHeaders } = message;
  try {
    const hasBody = request.method !== "HEAD" && !nullBodyStatuses.includes(status);
    if (!hasBody) message.resume();
    const response = new Response(hasBody ? toWebStream(message, request) : null, {
      status: status > 599 ? 599 : status,
      statusText,
    });
    const { headers } = response;
    for (let index = 0; index < rawHeaders.length; index += 2)
      headers.append(rawHeaders[index]!, rawHeaders[index + 1]!);
    return located(response, request.url.origin + request.url.pathname + request.url.search, isRedirected, status);
  } catch (error) {
    message.destroy();
    throw new FetchError(
      "CONNECTION_FAILED",
      request.url,
      `invalid response with status ${status}: ${reasonOf(error)}`,
      true,
      error,
    );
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

/** Undoes the content encodings. With an unknown one, the body is returned as it is. */
function decoded(message: IncomingMessage): Readable {
  const names = message.headers["content-encoding"]?.toLowerCase().split(",") ?? [];
  const steps = names.reverse().map((name) => decoders.get(name.trim()));
  if (steps.length > maxContentEncodings) throw new TypeError(`it has more than ${maxContentEncodings} encodings`);
  if (steps.includes(undefined)) return message;
  // An error destroys the last stream, whose reader reports it.
  return steps.flat().reduce<Readable>((source, create) => pipeline(source, create!(), () => undefined), message);
}

/** Closes the connection of a body that has been garbage collected before its end. */
const unreadBodies = new FinalizationRegistry<() => void>((cancel) => cancel());

function toWebStream(message: IncomingMessage, { url, signal }: OutgoingRequest): ReadableStream<Uint8Array> {
  const source = decoded(message);
  // The socket holds these closures, so they hold the stream only while a read waits. It is otherwise collectable.
  let weak: WeakRef<ReadableByteStreamController> | undefined;
  let waiting: ReadableByteStreamController | undefined;
  const cancel = (): void => {
    weak = waiting = undefined;
    // Otherwise a decoder's pipeline aborts the request, which looks like a reset by the instance.
    message.destroy();
    source.destroy();
  };
  const onError = (error: Error): void => {
    const reason = `the response body is incomplete: ${error.message}`;
    const failure = signal?.aborted ? signal.reason : new FetchError("CONNECTION_FAILED", url, reason, true, error);
    weak?.deref()?.error(failure);
    weak = waiting = undefined;
  };
  const onEnd = (): void => {
    waiting?.close();
    (waiting?.byobRequest as { respond(bytes: number): void } | null | undefined)?.respond(0);
  };
  source.on("error", onError).on("end", onEnd);
  source.on("close", () => unreadBodies.unregister(source));
  source.on("data", (chunk: Buffer) => {
    const controller = weak?.deref();
    waiting = undefined;
    // A byte stream takes over the chunk's memory, which Node.js may share with other data, so it gets a copy.
    controller?.enqueue(new Uint8Array(chunk));
    if (controller === undefined || controller.desiredSize! <= -bodyBufferBytes) source.pause();
  });
  // With the default high-water mark of 0, `pull` means that a read waits.
  return new ReadableStream({
    type: "bytes",
    start(controller) {
      weak = new WeakRef(controller);
      if (source.errored) onError(source.errored);
      else unreadBodies.register(controller, cancel, source);
    },
    pull(controller) {
      waiting = controller;
      if (signal?.aborted) onError(new Error("aborted"));
      else if (source.readableEnded) onEnd();
      else source.resume();
    },
    cancel,
  });
}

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
