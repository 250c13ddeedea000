// The etcd v2 HTTP API, for old clients and tutorials. It is implemented on top of the v3 services; see layout.ts.

import { ServerError, Status } from "nice-grpc-common";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import {
  ClusterDefinition,
  MaintenanceDefinition,
  type Member,
  MemberListRequest,
  MemberListResponse,
  type ResponseHeader,
  StatusRequest,
  StatusResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { HttpHandler, HttpRequest, HttpResponse } from "../../transport/http/http-handler.ts";
import { plainText } from "../../transport/http/http-handler.ts";
import { certificateRemedyOf } from "../auth/http-identity.ts";
import { type BasicAuth, challenge } from "../basic-auth.ts";
import { isOverLimit } from "../grpc/errors.ts";
import { chargeText, HeldResponse, type HeldResponseOptions } from "../held-response.ts";
import type { HttpCallers } from "../http-callers.ts";
import type { LocalCaller, LocalCalls } from "../local-calls.ts";
import { LocalStore, operation } from "../local-store.ts";
import type { RequestKind } from "../quota/rate-limiter.ts";
import { createTicket } from "../quota/request-kinds.ts";
import { isDenied, toV2Error, V2Error } from "./errors.ts";
import { type KeysRequest, readKeysRequest } from "./keys-request.ts";
import { contentOf, directoryKey, fileKey, isHiddenName, type NodePath, pathOfKey } from "./layout.ts";
import { directoryNode, fileNode, type Node, type NodeEvent, NodeTimes } from "./node.ts";
import { readNode } from "./read-nodes.ts";
import { change } from "./write-nodes.ts";

export interface V2Options {
  readonly calls: LocalCalls;
  /** The memory pool for request bodies while they are being received. */
  readonly bodyPool: MemoryBudget;
  readonly callers: HttpCallers;
  readonly basicAuth: BasicAuth;
  readonly clusterId: bigint;
  /** Returns this member's applied Raft index. */
  readonly appliedIndex: () => number;
  readonly clock: Clock;
  readonly random: SeededRandom;
}

/** Maximum number of concurrent long polls. */
const maxWaits = 10_000;

const methods = ["HEAD", "GET", "PUT", "POST", "DELETE"];

export function createV2(options: V2Options): HttpHandler {
  const { calls, callers, basicAuth, clock } = options;
  const keys = new KeysHandler(options);
  const startTime = new Date(clock.wallMs()).toISOString();
  return async (request) => {
    const [, , resource = "", ...rest] = (request.target.split("?", 1)[0] as string).split("/");
    const authorization = request.headers.get("authorization");
    const client = callers.callerOf(request);
    try {
      const caller = await basicAuth.resolve(client, authorization);
      if (resource === "keys")
        return await keys.handle(callers.withGuardedBody(request, caller), rest.join("/"), caller);
      const response = await clusterEndpoint(
        calls,
        [resource, ...rest].join("/").replace(/\/$/, ""),
        caller,
        startTime,
      );
      if (response === undefined) return plainText(404, "404 page not found\n");
      return request.method === "GET" || request.method === "HEAD" ? response : notAllowed(["GET"]);
    } catch (error) {
      if (!isDenied(error)) return toFailure(error, {});
      basicAuth.invalidate(authorization);
      const body = deniedText(certificateRemedyOf(error.details, client.connection));
      return { status: 401, headers: { "content-type": "application/json", ...challenge }, body };
    }
  };
}

/** A stream yields to the event loop after this many events, because one revision can have thousands. */
const eventsPerTurn = 64;
/** A watch response, its encoding, an event's value as a string, its JSON, and the bytes of that in the transport. */
const heldCopies = 5;

class KeysHandler {
  readonly #options: V2Options;
  readonly #store: LocalStore;
  readonly #headers: { readonly [name: string]: string };
  #waits = 0;

  constructor(options: V2Options) {
    this.#options = options;
    this.#store = new LocalStore(options.calls);
    this.#headers = { "x-etcd-cluster-id": BigInt.asUintN(64, options.clusterId).toString(16) };
  }

  async handle(request: HttpRequest, pathname: string, client: LocalCaller): Promise<HttpResponse> {
    if (!methods.includes(request.method)) return notAllowed(methods);
    try {
      const keysRequest = await readKeysRequest(request, pathname, this.#options.bodyPool);
      const caller = { ...client, ticket: createTicket(kindOf(keysRequest)) };
      if (keysRequest.waits) return await this.#wait(keysRequest, caller);
      return await this.#handleOnce(keysRequest, caller, request.method === "HEAD");
    } catch (error) {
      if (isDenied(error)) throw error;
      return toFailure(error, this.#headers);
    }
  }

  async #handleOnce(keysRequest: KeysRequest, caller: LocalCaller, isHead: boolean): Promise<HttpResponse> {
    const { clock, random } = this.#options;
    const store = this.#store;
    const times = new NodeTimes(store, caller, clock);
    if (keysRequest.method === "GET") {
      const { node, header } = await readNode(store, keysRequest.path, keysRequest.isRecursive, caller, times);
      const text = toJson({ action: "get", node });
      const body = isHead ? text : toBody(text, { ...caller, clock });
      return { status: 200, headers: this.#headersAt(header), body };
    }
    const { event, header } = await change(keysRequest, { store, caller, times, random });
    const isNew = event.action === "create" || (event.action === "set" && event.prevNode === undefined);
    return { status: isNew ? 201 : 200, headers: this.#headersAt(header), body: toJson(event) };
  }

  async #wait({ path, isRecursive, isStream, waitIndex }: KeysRequest, caller: LocalCaller): Promise<HttpResponse> {
    if (this.#waits >= maxWaits) throw new V2Error(300, "too many concurrent wait requests");
    const store = this.#store;
    // Check permissions with a read first, because the HTTP status is sent before the watch starts.
    const { header, ranges } = await this.#readableRanges(path, isRecursive, caller);
    const fromRevision = waitIndex === 0n ? header.revision + 1n : waitIndex;
    await this.#assertNotCompacted(path, fromRevision, header.revision, caller);
    const events = eventsOf(store, { path, ranges, fromRevision }, { ...caller, heldCopies }, this.#options.clock);
    return { status: 200, headers: this.#headersAt(header), body: this.#bodyOf(events, isStream, caller) };
  }

  /**
   * Returns the key ranges to watch for a node. Events are ordered only within one watcher, so one range spans the keys
   * of the file and the directory, unless the caller may not read the siblings between them, such as `PATH.old`.
   */
  async #readableRanges(path: NodePath, isRecursive: boolean, caller: LocalCaller) {
    const read = async (ranges: Wait["ranges"]) => {
      const reads = ranges.map((keys) => operation.range({ ...keys, keysOnly: true, limit: 1n }));
      const { header } = await this.#store.txn({ success: reads }, caller);
      return { header, ranges };
    };
    const rangeEnd = isRecursive ? contentOf(path).rangeEnd : Buffer.concat([directoryKey(path), Buffer.of(0)]);
    try {
      return await read([{ key: fileKey(path), rangeEnd }]);
    } catch (error) {
      if (!(error instanceof ServerError && error.code === Status.PERMISSION_DENIED)) throw error;
      return read([{ key: fileKey(path) }, isRecursive ? contentOf(path) : { key: directoryKey(path) }]);
    }
  }

  /** @throws V2Error 401 if revision `from` has been compacted. */
  async #assertNotCompacted(path: string, from: bigint, current: bigint, caller: LocalCaller): Promise<void> {
    if (from > current) return;
    try {
      await this.#store.range({ key: fileKey(path), revision: from, keysOnly: true }, caller);
    } catch (error) {
      if (!(error instanceof ServerError && error.code === Status.OUT_OF_RANGE)) throw error;
      throw new V2Error(401, `the requested history has been cleared [${from}]`, current);
    }
  }

  async *#bodyOf(
    events: AsyncIterable<NodeEvent | undefined>,
    isStream: boolean,
    { sendQuota }: LocalCaller,
  ): AsyncGenerator<string> {
    this.#waits++;
    let sentEvents = 0;
    try {
      for await (const event of events) {
        yield* chargeText(event === undefined ? "" : toJson(event), sendQuota);
        if (event === undefined) continue;
        if (!isStream) return;
        if (++sentEvents % eventsPerTurn === 0) await nextTurn(this.#options.clock);
      }
    } catch (error) {
      // The HTTP status has already been sent, so report the error in the body.
      if (isDenied(error)) yield deniedText();
      else yield toFailure(error, {}).body as string;
    } finally {
      this.#waits--;
    }
  }

  #headersAt({ revision, raftTerm }: ResponseHeader): { readonly [name: string]: string } {
    return {
      "content-type": "application/json",
      ...this.#headers,
      "x-etcd-index": String(revision),
      "x-raft-index": String(this.#options.appliedIndex()),
      "x-raft-term": String(raftTerm),
    };
  }
}

const chunkBytes = 64 * 1024;

/** Sends a large listing in chunks, so that it is charged to the client and dropped if the client does not read it. */
function toBody(text: string, options: HeldResponseOptions): string | AsyncIterable<Uint8Array> {
  if (text.length <= 4 * chunkBytes) return text;
  const bytes = Buffer.from(text);
  return inChunks(new HeldResponse(bytes, bytes.length, options));
}

async function* inChunks(held: HeldResponse<Buffer>): AsyncGenerator<Uint8Array> {
  try {
    for (let at = 0; at < held.content.length; at += chunkBytes) {
      // A view would keep the whole response alive for as long as the socket holds it.
      yield Buffer.from(held.content.subarray(at, at + chunkBytes));
      held.advance(chunkBytes);
    }
  } finally {
    held.release();
  }
}

/** Returns how a request is rate limited. A refresh is v2's keepalive, and is limited only if it writes. */
function kindOf({ method, isRefresh, isRecursive }: KeysRequest): RequestKind {
  if (method === "GET") return "read";
  if (method === "PUT" && isRefresh) return "exempt";
  return method === "DELETE" && !isRecursive ? "release" : "write";
}

const deniedText = (cause?: string): string => `${JSON.stringify({ message: "Insufficient credentials", cause })}\n`;

/** Converts a service error to a v2 error response. Rethrows any other error. */
function toFailure(error: unknown, headers: { readonly [name: string]: string }): HttpResponse {
  const known = toV2Error(error);
  if (!(known instanceof V2Error)) throw error;
  const response = known.toResponse(headers);
  // v2 clients retry a status of 500 on another member.
  return isOverLimit(error) ? { ...response, status: 429 } : response;
}

/** The order of JSON fields in etcd's responses. */
const fieldsInOrder = [
  "action",
  "node",
  "prevNode",
  "key",
  "value",
  "dir",
  "expiration",
  "ttl",
  "nodes",
  "modifiedIndex",
  "createdIndex",
];

const toJson = (event: NodeEvent): string => `${JSON.stringify(event, fieldsInOrder)}\n`;

const notAllowed = (allowed: readonly string[]): HttpResponse =>
  plainText(405, "Method Not Allowed\n", { allow: allowed.join(",") });

// The v2 endpoints that clients use to discover the members and the leader.

const hex = (id: bigint): string => BigInt.asUintN(64, id).toString(16);

const toMemberJson = ({ ID, name, peerURLs, clientURLs }: Member): object => ({
  id: hex(ID),
  name,
  peerURLs,
  clientURLs,
});

/** Returns the response for `path`, relative to `/v2/`, or undefined if there is no such endpoint. */
async function clusterEndpoint(
  calls: LocalCalls,
  path: string,
  caller: LocalCaller,
  startTime: string,
): Promise<HttpResponse | undefined> {
  if (!["members", "members/leader", "machines", "stats/self"].includes(path)) return undefined;
  const listRequest = MemberListRequest.encode({ linearizable: false }).finish();
  const list = await calls.unary(`/${ClusterDefinition.fullName}/MemberList`, listRequest, caller);
  const { members } = MemberListResponse.decode(list);
  if (path === "machines") {
    const urls = members.flatMap(({ clientURLs }) => clientURLs);
    return { status: 200, headers: { "content-type": "text/plain; charset=utf-8" }, body: urls.join(", ") };
  }
  if (path === "members") return json({ members: members.map(toMemberJson) });
  const status = await calls.unary(
    `/${MaintenanceDefinition.fullName}/Status`,
    StatusRequest.encode({}).finish(),
    caller,
  );
  const { leader, header } = StatusResponse.decode(status);
  if (path === "members/leader") {
    const found = members.find(({ ID }) => ID === leader);
    return found === undefined ? json({ message: "During election" }, 503) : json(toMemberJson(found));
  }
  const own = members.find(({ ID }) => ID === header?.memberId);
  return json({
    name: own?.name ?? "",
    id: hex(header?.memberId ?? 0n),
    state: leader === header?.memberId ? "StateLeader" : "StateFollower",
    startTime,
    leaderInfo: { leader: hex(leader) },
  });
}

const json = (body: object, status = 200): HttpResponse => ({
  status,
  headers: { "content-type": "application/json" },
  body: `${JSON.stringify(body)}\n`,
});

// Implements v2 long polling (`wait=true`) on a node or subtree, from any index that has not been compacted.

interface Wait {
  readonly path: NodePath;
  readonly ranges: readonly { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array }[];
  readonly fromRevision: bigint;
}

/** A v3 watch event with its v2 path. */
interface Changed {
  readonly isDeletion: boolean;
  readonly kv: KeyValue;
  readonly previous: KeyValue | undefined;
  readonly path: NodePath;
  readonly isDirectory: boolean;
}

/**
 * Yields the events from `fromRevision` on. The store does not record the v2 action, so every put is reported as `set`,
 * and a deletion as `expire` if the node's lease no longer exists. Yields undefined for a response without events, such
 * as the `filler` of {@link LocalCalls}.
 */
async function* eventsOf(
  store: LocalStore,
  { path, ranges, fromRevision }: Wait,
  caller: LocalCaller,
  clock: Clock,
): AsyncGenerator<NodeEvent | undefined, void, undefined> {
  const creations = ranges.map((keys) => ({ ...keys, startRevision: fromRevision, prevKv: true }));
  for await (const { events, canceled, cancelReason, compactRevision } of store.watch(creations, caller)) {
    if (canceled && compactRevision > 0n) throw new V2Error(401, `the requested history has been cleared`);
    // The caller's permission was revoked while it was waiting.
    if (canceled) throw new ServerError(Status.PERMISSION_DENIED, cancelReason);
    const changes = events.flatMap(({ type, kv, prevKv }): Changed[] => {
      if (kv === undefined) return [];
      const isDeletion = type === Event_EventType.DELETE;
      const change = { isDeletion, kv, previous: prevKv, ...pathOfKey(kv.key) };
      const isSibling = change.path !== path && change.path[path.length] !== "/";
      return isSibling || isHiddenBelow(path, change.path) ? [] : [change];
    });
    // A cache for the whole stream would grow without limit, and would miss that a lease has expired.
    yield* toEvents(changes, new NodeTimes(store, caller, clock));
    if (events.length === 0) yield undefined;
  }
}

async function* toEvents(changes: readonly Changed[], times: NodeTimes): AsyncGenerator<NodeEvent, void, undefined> {
  const sideEffects = sideEffectsOf(changes);
  for (const change of mergeReplacements(changes.filter((one) => !sideEffects.has(one)))) {
    yield await toEvent(change, times);
  }
}

/** Hidden nodes are reported only to watchers of their own path or of a path below them. */
const isHiddenBelow = (path: NodePath, changed: NodePath): boolean =>
  changed
    .slice(path.length + 1)
    .split("/")
    .some(isHiddenName);

/** Returns the changes that are side effects of others: a parent directory's creation, or a child's deletion. */
function sideEffectsOf(changes: readonly Changed[]): ReadonlySet<Changed> {
  const compareWrites = (a: Changed, b: Changed): number =>
    Number(a.kv.modRevision - b.kv.modRevision) || Number(a.isDeletion) - Number(b.isDeletion);
  const contains = (parent: Changed, child: Changed): boolean =>
    parent.isDirectory && compareWrites(parent, child) === 0 && child.path.startsWith(`${parent.path}/`);
  // In this order a directory directly precedes its contents. Comparing all pairs of a wide delete would take minutes.
  const sorted = [...changes].sort((a, b) => compareWrites(a, b) || Buffer.compare(a.kv.key, b.kv.key));
  const sideEffects = new Set<Changed>();
  let last: Changed | undefined;
  for (const change of sorted) {
    if (last !== undefined && contains(last, change)) sideEffects.add(change.isDeletion ? change : last);
    if (!sideEffects.has(change)) last = change;
  }
  return sideEffects;
}

/** Reports a directory that replaces a file as one change, because a long poll gets only one for each index. */
function mergeReplacements(changes: readonly Changed[]): readonly Changed[] {
  const merged: Changed[] = [];
  for (const change of changes) {
    const last = merged.at(-1);
    const isSameWrite = last?.path === change.path && last.kv.modRevision === change.kv.modRevision;
    if (isSameWrite && last.isDeletion && !change.isDeletion) {
      merged[merged.length - 1] = { ...change, previous: last.previous };
    } else merged.push(change);
  }
  return merged;
}

async function toEvent({ kv, previous, path, isDirectory, isDeletion }: Changed, times: NodeTimes): Promise<NodeEvent> {
  const show = (shown: KeyValue): Node =>
    pathOfKey(shown.key).isDirectory ? directoryNode(path, shown) : fileNode(shown);
  const prevNode = previous === undefined ? {} : { prevNode: show(previous) };
  if (!isDeletion) {
    const time = await times.fieldsOf(kv.lease, 0n);
    return { action: "set", node: { ...show(kv), ...time }, ...prevNode };
  }
  const lease = previous?.lease ?? 0n;
  const hasExpired = lease !== 0n && (await times.leaseTime(lease)) === undefined;
  const node = {
    key: path,
    ...(isDirectory ? ({ dir: true } as const) : {}),
    modifiedIndex: Number(kv.modRevision),
    createdIndex: Number(previous?.createRevision ?? kv.modRevision),
  };
  return { action: hasExpired ? "expire" : "delete", node, ...prevNode };
}
