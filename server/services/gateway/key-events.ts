// The /events endpoint: streams a key or prefix as server-sent events, for `curl -N` and EventSource. It sends the
// current keys and then their changes. Event IDs are revisions, so a client that reconnects with `Last-Event-ID` misses
// nothing.
import { isUtf8 } from "node:buffer";
import { ServerError, Status } from "nice-grpc-common";
import { asBuffer, byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { type Event, Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import { discardBody, type HttpHandler, type HttpRequest, textResponse } from "../../transport/http/http-handler.ts";
import { type BasicAuth, challenge } from "../basic-auth.ts";
import { isUnknownCaller } from "../grpc/errors.ts";
import { chargeText } from "../held-response.ts";
import type { HttpCallers } from "../http-callers.ts";
import { filler, type LocalCaller, type LocalCalls } from "../local-calls.ts";
import { LocalStore } from "../local-store.ts";
import { clientStatusOf, errorResponse, explained } from "./gateway-status.ts";

export interface KeyEventsOptions {
  readonly calls: LocalCalls;
  readonly callers: HttpCallers;
  readonly basicAuth: BasicAuth;
  readonly clock: Clock;
}

const keepAliveMs = 15_000;
/** A response, its encoding, its text, and the bytes of that text in the transport. */
const heldCopies = 4;

const usage = `Usage: GET /events?prefix=/app/ or /events?key=/app/a streams the current keys and then their changes.
Add &revision=N to skip the current keys and stream the changes from revision N.`;

const headers = {
  "content-type": "text/event-stream",
  "cache-control": "no-store",
  // Disable response buffering in reverse proxies such as nginx.
  "x-accel-buffering": "no",
};

/** The key range that a request subscribes to. */
interface Subscription {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  /** The first revision to send. If undefined, the stream starts with the current keys. */
  readonly fromRevision: bigint | undefined;
}

export function createKeyEvents(options: KeyEventsOptions): HttpHandler {
  return async (request) => {
    await discardBody(request);
    if (request.method !== "GET") return { ...textResponse(405, "Method Not Allowed"), headers: { allow: "GET" } };
    const subscription = parseSubscription(request);
    if (subscription === undefined) return textResponse(400, usage);
    const { signal } = request;
    const authorization = request.headers.get("authorization");
    const client = options.callers.callerOf(request);
    try {
      const caller = await options.basicAuth.resolve(client, authorization);
      const events = streamEvents(options, subscription, { ...caller, heldCopies });
      // Wait for the first event, so that an early failure can still set the HTTP status.
      const first = await events.next();
      return { status: 200, headers, body: rest([first], events, signal) };
    } catch (error) {
      const status = clientStatusOf(error, signal);
      // Make the next request authenticate again.
      if (status.code === Status.UNAUTHENTICATED) options.basicAuth.invalidate(authorization);
      const response = errorResponse(explained(status, client.connection));
      // The challenge header makes browsers prompt for credentials.
      if (isUnknownCaller(status)) return { ...response, status: 401, headers: { ...response.headers, ...challenge } };
      return response;
    }
  };
}

function parseSubscription({ target, headers: fields }: HttpRequest): Subscription | undefined {
  const { pathname, searchParams } = new URL(target, "http://member");
  const prefix = searchParams.get("prefix");
  const key = searchParams.get("key");
  const lastEventId = fields.get("last-event-id");
  const revision = lastEventId === undefined || lastEventId === "" ? searchParams.get("revision") : lastEventId;
  const isKnown = searchParams.keys().every((name) => ["prefix", "key", "revision"].includes(name));
  const isNumber = revision === null || /^\d{1,15}$/.test(revision);
  if (pathname !== "/events" || !isKnown || !isNumber || (prefix === null) === (key === null)) return undefined;
  const fromRevision = revision === null ? undefined : BigInt(revision) + (revision === lastEventId ? 1n : 0n);
  if (key !== null) return { key: Buffer.from(key), rangeEnd: new Uint8Array(), fromRevision };
  const start = byteStringFrom(Buffer.from(prefix ?? ""));
  return { key: bytesOf(start === "" ? "\0" : start), rangeEnd: bytesOf(endOfPrefix(start) ?? "\0"), fromRevision };
}

/** @param first Is emptied, so that the stream does not keep its first event. */
async function* rest(
  first: IteratorResult<string, void>[],
  events: AsyncGenerator<string, void, undefined>,
  signal: AbortSignal,
): AsyncGenerator<string, void, undefined> {
  try {
    for (let event = first.pop()!; event.done !== true; event = await events.next()) yield event.value;
  } catch (error) {
    // The headers have been sent. The client reconnects and then receives the HTTP status.
    const { details } = clientStatusOf(error, signal);
    yield noticeText("ended", { reason: details });
  } finally {
    await events.return();
  }
}

async function* streamEvents(
  options: KeyEventsOptions,
  subscription: Subscription,
  caller: LocalCaller,
): AsyncGenerator<string, void, undefined> {
  let { fromRevision } = subscription;
  for (;;) {
    fromRevision ??= (yield* streamKeys(options, subscription, caller)) + 1n;
    const compactRevision = yield* streamChanges(options, { ...subscription, fromRevision }, caller);
    if (compactRevision === undefined) return;
    // Deletions may have been compacted away. The client must discard its state, and all keys are sent again.
    yield noticeText("compacted", { compact_revision: Number(compactRevision) });
    fromRevision = undefined;
  }
}

/** Yields the current keys. Returns the revision at which they were read. */
async function* streamKeys(
  { calls }: KeyEventsOptions,
  { key, rangeEnd }: Subscription,
  caller: LocalCaller,
): AsyncGenerator<string, bigint, undefined> {
  let revision = 0n;
  let count = 0;
  for await (const { header, kvs } of new LocalStore(calls).rangeInParts({ key, rangeEnd }, caller)) {
    revision = header?.revision ?? revision;
    count += kvs.length;
    if (kvs.length > 0) yield* chargeText(keysText(kvs), caller.sendQuota);
  }
  // Send the first ID only now, so that a client that disconnects earlier receives all keys again.
  yield idText(revision) + noticeText("synced", { revision: Number(revision), count });
  return revision;
}

/**
 * Yields changes from `fromRevision`. Returns the compact revision if it was compacted, or undefined if the watch ends.
 */
async function* streamChanges(
  options: KeyEventsOptions,
  subscription: Subscription,
  caller: LocalCaller,
): AsyncGenerator<string, bigint | undefined, undefined> {
  const done = new AbortController();
  try {
    const requests = watchRequests(options, subscription, done.signal);
    for await (const bytes of options.calls.stream("/etcdserverpb.Watch/Watch", requests, caller)) {
      const { created, canceled, compactRevision, cancelReason, events, header } = WatchResponse.decode(bytes);
      if (canceled && compactRevision > 0n) return compactRevision;
      if (canceled) throw new ServerError(Status.PERMISSION_DENIED, cancelReason);
      if (bytes === filler) yield "";
      else if (events.length > 0) yield* chargeText(changesText(events), caller.sendQuota);
      // Send an SSE comment, which flushes the headers and tells the client that the watch is established.
      else if (created) yield ": following\n\n";
      else yield `: alive\n${idText(header?.revision ?? 0n)}\n`;
    }
    return undefined;
  } finally {
    done.abort();
  }
}

/**
 * Yields the watch's create request and then periodic progress requests, which act as heartbeats and advance the event
 * ID.
 */
async function* watchRequests(
  { clock }: KeyEventsOptions,
  { key, rangeEnd, fromRevision = 0n }: Subscription,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  const create = { key, rangeEnd, startRevision: fromRevision };
  yield encode({ requestUnion: { $case: "createRequest", value: create } });
  while (!signal.aborted) {
    await sleepUnref(clock, keepAliveMs, signal);
    if (!signal.aborted) yield encode({ requestUnion: { $case: "progressRequest", value: {} } });
  }
}

const encode = (request: Parameters<typeof WatchRequest.fromPartial>[0]): Uint8Array =>
  WatchRequest.encode(WatchRequest.fromPartial(request)).finish();

// Formats keys and changes as server-sent events. Changes are unnamed events, so `onmessage` receives them. Events
// about the stream itself are named.

/** Formats the event ID, which means that everything up to `revision` has been sent. */
const idText = (revision: bigint): string => `id: ${revision}\n`;

/** Formats a stream event: `synced`, `compacted` or `ended`. */
const noticeText = (name: string, data: object): string => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;

const keysText = (kvs: readonly KeyValue[]): string =>
  kvs.map((kv) => `data: ${JSON.stringify({ type: "put", ...toData(kv) })}\n\n`).join("");

/**
 * Formats watch events. Only the last event of a revision carries the ID, so a client that disconnects in the middle of
 * a revision receives all of it again.
 */
function changesText(events: readonly Event[]): string {
  return events
    .map(({ type, kv }, index) => {
      if (kv === undefined) return "";
      const isLast = events[index + 1]?.kv?.modRevision !== kv.modRevision;
      const data =
        type === Event_EventType.DELETE
          ? { type: "delete", ...textOf("key", kv.key), mod_revision: Number(kv.modRevision) }
          : { type: "put", ...toData(kv) };
      return `${isLast ? idText(kv.modRevision) : ""}data: ${JSON.stringify(data)}\n\n`;
    })
    .join("");
}

function toData({ key, value, createRevision, modRevision, version, lease }: KeyValue): object {
  return {
    ...textOf("key", key),
    ...textOf("value", value),
    create_revision: Number(createRevision),
    mod_revision: Number(modRevision),
    version: Number(version),
    // A lease ID has 63 bits, which a JavaScript number cannot represent.
    ...(lease === 0n ? {} : { lease: String(lease) }),
  };
}

/** Returns `{ [name]: string }` for valid UTF-8, and otherwise base64 under `<name>_base64`. */
function textOf(name: string, bytes: Uint8Array): object {
  const buffer = asBuffer(bytes);
  return isUtf8(buffer) ? { [name]: buffer.toString() } : { [`${name}_base64`]: buffer.toString("base64") };
}
