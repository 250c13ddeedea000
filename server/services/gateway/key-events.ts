// Keys as server-sent events: `curl -N 'HOST/events?prefix=/app/'` and a browser's EventSource follow a prefix without a
// client. First the keys that are there, then what changes. An event's id is the revision up to which everything was told,
// so that whoever comes back with `Last-Event-ID` misses nothing.
import { ServerError, Status } from "nice-grpc-common";
import { RangeRequest, RangeStreamResponse, WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { byteStringFrom, bytesOf, endOfPrefix } from "../../lib/byte-string.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/sleep.ts";
import { discardBody, type HttpHandler, type HttpRequest, textResponse } from "../../transport/http/http-handler.ts";
import { type BasicAuth, challenge, isUnknownCaller } from "../basic-auth.ts";
import type { HttpCallers } from "../http-callers.ts";
import type { LocalCaller, LocalCalls } from "../local-calls.ts";
import { changesText, idText, keysText, noticeText } from "./event-text.ts";
import { clientStatusOf, errorJson, httpStatusOf } from "./gateway-status.ts";

export interface KeyEventsOptions {
  readonly calls: LocalCalls;
  readonly callers: HttpCallers;
  readonly basicAuth: BasicAuth;
  readonly clock: Clock;
  /** Time between two signs of life on a quiet stream. */
  readonly keepAliveMs?: number;
}

const keepAliveMsDefault = 15_000;

const usage = `This is a stream of keys and their changes. Ask for /events?prefix=/app/ or /events?key=/app/a,
with &revision=N for the changes from revision N on in place of the keys that are there.`;

const headers = {
  "content-type": "text/event-stream",
  "cache-control": "no-store",
  // Some proxies keep answers back until they are long enough.
  "x-accel-buffering": "no",
};

/** What is followed. */
interface Subscription {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  /** Tell changes from here on; undefined: begin with the keys that are there. */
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
    try {
      const caller = await options.basicAuth.resolve(options.callers.callerOf(request), authorization);
      const events = streamEvents(options, subscription, caller);
      // Until there is an event, a refusal can still have its status.
      const first = await events.next();
      return { status: 200, headers, body: rest(first, events, signal) };
    } catch (error) {
      const status = clientStatusOf(error, signal);
      // The next request asks for another token.
      if (status.code === Status.UNAUTHENTICATED) options.basicAuth.invalidate(authorization);
      const json = { "content-type": "application/json" };
      // A browser asks for a name and a password when it is told so.
      if (isUnknownCaller(status)) return { status: 401, headers: { ...json, ...challenge }, body: errorJson(status) };
      return { status: httpStatusOf(status), headers: json, body: errorJson(status) };
    }
  };
}

function parseSubscription({ target, headers: fields }: HttpRequest): Subscription | undefined {
  const { pathname, searchParams } = new URL(target, "http://member");
  const prefix = searchParams.get("prefix");
  const key = searchParams.get("key");
  const lastEventId = fields.get("last-event-id");
  const revision = lastEventId === undefined || lastEventId === "" ? searchParams.get("revision") : lastEventId;
  const isKnown = [...searchParams.keys()].every((name) => ["prefix", "key", "revision"].includes(name));
  const isNumber = revision === null || /^\d{1,15}$/.test(revision);
  if (pathname !== "/events" || !isKnown || !isNumber || (prefix === null) === (key === null)) return undefined;
  const fromRevision = revision === null ? undefined : BigInt(revision) + (revision === lastEventId ? 1n : 0n);
  if (key !== null) return { key: Buffer.from(key), rangeEnd: new Uint8Array(), fromRevision };
  const start = byteStringFrom(Buffer.from(prefix ?? ""));
  return { key: bytesOf(start === "" ? "\0" : start), rangeEnd: bytesOf(endOfPrefix(start) ?? "\0"), fromRevision };
}

async function* rest(
  first: IteratorResult<string, void>,
  events: AsyncGenerator<string, void, undefined>,
  signal: AbortSignal,
): AsyncGenerator<string, void, undefined> {
  try {
    for (let event = first; event.done !== true; event = await events.next()) yield event.value;
  } catch (error) {
    // The client comes back by itself, and is then told with a status.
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
    // What was deleted since then nobody can tell: the client forgets what it has and is told everything anew.
    yield noticeText("compacted", { compact_revision: Number(compactRevision) });
    fromRevision = undefined;
  }
}

/** The keys that are there. Returns the revision that they were read at. */
async function* streamKeys(
  { calls }: KeyEventsOptions,
  { key, rangeEnd }: Subscription,
  caller: LocalCaller,
): AsyncGenerator<string, bigint, undefined> {
  const request = RangeRequest.encode(RangeRequest.fromPartial({ key, rangeEnd })).finish();
  let revision = 0n;
  let count = 0;
  for await (const bytes of calls.stream("/etcdserverpb.KV/RangeStream", request, caller)) {
    const { rangeResponse } = RangeStreamResponse.decode(bytes);
    const kvs = rangeResponse?.kvs ?? [];
    revision = rangeResponse?.header?.revision ?? revision;
    count += kvs.length;
    if (kvs.length > 0) yield keysText(kvs);
  }
  // Only now is there an id: whoever was cut off before has to be told all of them again.
  yield idText(revision) + noticeText("synced", { revision: Number(revision), count });
  return revision;
}

/** What changes from a revision on. Returns the compact revision where that is too long ago, undefined at the end. */
async function* streamChanges(
  options: KeyEventsOptions,
  subscription: Subscription,
  caller: LocalCaller,
): AsyncGenerator<string, bigint | undefined, undefined> {
  const done = new AbortController();
  const signal = AbortSignal.any([done.signal, caller.signal]);
  try {
    const requests = watchRequests(options, subscription, signal);
    for await (const bytes of options.calls.stream("/etcdserverpb.Watch/Watch", requests, caller)) {
      const { created, canceled, compactRevision, cancelReason, events, header } = WatchResponse.decode(bytes);
      if (canceled && compactRevision > 0n) return compactRevision;
      if (canceled) throw new ServerError(Status.PERMISSION_DENIED, cancelReason);
      if (events.length > 0) yield changesText(events);
      // A comment, so that the headers leave and the client knows that it is heard.
      else if (created) yield ": following\n\n";
      else yield `: alive\n${idText(header?.revision ?? 0n)}\n`;
    }
    return undefined;
  } finally {
    done.abort();
  }
}

/** One watch, and from time to time the question how far it is: the answer keeps the connection and the client's id alive. */
async function* watchRequests(
  { clock, keepAliveMs = keepAliveMsDefault }: KeyEventsOptions,
  { key, rangeEnd, fromRevision = 0n }: Subscription,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  const create = { key, rangeEnd, startRevision: fromRevision };
  yield encode({ requestUnion: { $case: "createRequest", value: create } });
  while (!signal.aborted) {
    await sleep(clock, keepAliveMs, signal);
    if (!signal.aborted) yield encode({ requestUnion: { $case: "progressRequest", value: {} } });
  }
}

const encode = (request: Parameters<typeof WatchRequest.fromPartial>[0]): Uint8Array =>
  WatchRequest.encode(WatchRequest.fromPartial(request)).finish();
