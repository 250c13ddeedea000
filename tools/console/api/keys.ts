// API routes for browsing, searching, watching and editing keys.

import { z } from "zod";
import { type ByteString, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { readHistory } from "../../diagnostics/index.ts";
import { ApiError, toApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { repeatWrite } from "../http/run-write.ts";
import { leaseIdSchema, revisionSchema, validate } from "../http/validate.ts";
import { deleteBatch, deleteGuarded, findPutRevision, type GuardedPut, putGuarded } from "../keys/change-keys.ts";
import { watchChanges } from "../keys/changes.ts";
import { type Children, readChildren } from "../keys/children.ts";
import { keyId, keyOf, named, textToKey } from "../keys/key-id.ts";
import { after, intersect, type KeySpan, readKeys, spanOf } from "../keys/key-span.ts";
import { ownerOf, readPartialRecipe, readRecord, refuseRecord, requireConfirmation } from "../keys/record-guard.ts";
import { measure, searchNames } from "../keys/search.ts";
import { readRemaining, readStoredKey } from "../keys/stored-key.ts";
import { type Root, readableRoots, readableSpans } from "../rbac/readable-roots.ts";
import type {
  ChildrenPage,
  DeleteBatchResponse,
  KeyHistory,
  KeyPage,
  KeyRevision,
  PrefixSize,
  PutResponse,
  SearchUpdate,
  StoredKey,
} from "../shared/keys.ts";

const maxPageSize = 200;
const maxHistoryBytes = 4 * 1024 * 1024;
const historyTimeoutMs = 60_000;

const putSchema = z.object({
  key: z.string().optional(),
  name: z.string().optional(),
  value: z.object({ text: z.string(), encoding: z.enum(["utf-8", "base64"]) }),
  revision: revisionSchema,
  leaseId: leaseIdSchema.optional(),
});
const deletionSchema = z.object({ revision: revisionSchema, withRecords: z.boolean().default(false) });
const deleteSchema = deletionSchema.extend({ key: z.string() });
const deleteBatchSchema = deletionSchema.extend({ prefix: z.string(), from: z.string().optional() });

export const keyRoutes: readonly Route[] = [
  { method: "GET", path: "/keys/children", read: listChildren },
  { method: "GET", path: "/keys/list", read: listKeys },
  { method: "GET", path: "/keys/count", read: countPrefix },
  { method: "GET", path: "/keys/search", stream: search },
  { method: "GET", path: "/keys/changes", stream: watchPrefix },
  { method: "GET", path: "/keys/key", read: getKey },
  { method: "GET", path: "/keys/revision", read: getRevision },
  { method: "GET", path: "/keys/history", read: getHistory },
  { method: "POST", path: "/keys/put", write: put, findOutcome: findPut },
  { method: "POST", path: "/keys/delete", write: remove, findOutcome: repeatWrite },
  { method: "POST", path: "/keys/delete-batch", write: removeBatch, findOutcome: repeatWrite },
];

const idIn = ({ query }: RequestContext, name: string): ByteString => keyOf(query.get(name) ?? "");

const optionalIdIn = (context: RequestContext, name: string): ByteString | undefined =>
  context.query.has(name) ? idIn(context, name) : undefined;

async function listChildren(context: RequestContext): Promise<ChildrenPage> {
  const { client, signal } = context;
  const prefix = idIn(context, "prefix");
  const from = optionalIdIn(context, "from");
  const toPage = ({ children, next }: Children): ChildrenPage => {
    // A key that equals the listed prefix is shown as a key, not as a child prefix.
    const entries = children.map((key) => ({ ...named(key), isPrefix: key.endsWith("/") && key !== prefix }));
    return { entries, ...(next === undefined ? {} : { next: keyId(next) }) };
  };
  const all = async () => toPage(await readChildren(client, prefix, { from, limit: maxPageSize, signal }));
  return withPermissionFallback(context, prefix, all, async (roots) => {
    if (roots.every(({ scope }) => scope !== "range")) {
      return {
        entries: roots.map((root) => ({ ...named(root.from), isPrefix: root.scope === "prefix" })),
        isLimited: true,
      };
    }
    // A range has no name that could stand for its keys, so they are listed.
    const children: ByteString[] = [];
    for (let start: ByteString | undefined = from ?? prefix; start !== undefined;) {
      const [span] = readableSpans(roots, { from: start, to: spanOf(prefix).to });
      if (span === undefined) break;
      const page = await readChildren(client, prefix, { ...span, limit: maxPageSize - children.length, signal });
      children.push(...page.children);
      if (page.next !== undefined) return { ...toPage({ children, next: page.next }), isLimited: true };
      // A child prefix may reach into the next span.
      const last = children.at(-1);
      const childEnd = last?.endsWith("/") && last !== prefix ? spanOf(last).to! : "";
      start = span.to !== undefined && childEnd > span.to ? childEnd : span.to;
    }
    return { ...toPage({ children, next: undefined }), isLimited: true };
  });
}

/**
 * Calls `all`. If permission is denied, calls `within` with the readable roots that reach under `prefix`.
 */
async function withPermissionFallback<T>(
  { client, user, signal }: RequestContext,
  prefix: ByteString,
  all: () => Promise<T>,
  within: (roots: readonly Root[]) => Promise<T>,
): Promise<T> {
  try {
    return await all();
  } catch (error) {
    if (user === undefined || toApiError(error)?.code !== "FORBIDDEN") throw error;
    const roots = (await readableRoots(client, user, signal)).filter((root) => intersect(root, spanOf(prefix)));
    if (roots.length === 0 && prefix !== "") throw error;
    return within(roots);
  }
}

async function listKeys(context: RequestContext): Promise<KeyPage> {
  const { client, query, signal } = context;
  const prefix = textToKey(query.get("prefix") ?? "");
  const rest = { from: optionalIdIn(context, "from") ?? prefix, to: spanOf(prefix).to };
  const read = async (spans: readonly KeySpan[]): Promise<KeyPage> => {
    const keys: ByteString[] = [];
    for (const span of spans) {
      const page = await readKeys(client, span, { limit: maxPageSize - keys.length, signal });
      keys.push(...page.keys);
      if (page.keys.length < page.count) return { keys: keys.map(named), next: keyId(after(keys.at(-1)!)) };
    }
    return { keys: keys.map(named) };
  };
  return withPermissionFallback(
    context,
    prefix,
    () => read([rest]),
    (roots) => read(readableSpans(roots, rest)),
  );
}

async function countPrefix(context: RequestContext): Promise<PrefixSize> {
  const { client, query, signal } = context;
  const prefix = idIn(context, "prefix");
  const { count, revision } = await readKeys(client, spanOf(prefix), { limit: 0, signal });
  const record = query.has("owner") ? await readPartialRecipe(client, prefix, signal) : undefined;
  return { ...named(prefix), keys: count, revision, ...(record && { owner: ownerOf(record) }) };
}

function search(context: RequestContext): AsyncIterable<SearchUpdate> {
  const text = context.query.get("text") ?? "";
  if (text === "") throw new ApiError("INVALID", "invalid text: expected a non-empty search string");
  return searchIn(context, textToKey(text), idIn(context, "prefix"));
}

async function* searchIn(context: RequestContext, text: ByteString, prefix: ByteString): AsyncGenerator<SearchUpdate> {
  const { client, signal } = context;
  const ranges = await withPermissionFallback(
    context,
    prefix,
    async () => [await measure(client, spanOf(prefix), signal)],
    (roots) => Promise.all(readableSpans(roots, spanOf(prefix)).map((span) => measure(client, span, signal))),
  );
  yield* searchNames(client, text, ranges, signal);
}

function watchPrefix(context: RequestContext) {
  return watchChanges(context.client, idIn(context, "prefix"), context.clock, context.signal);
}

async function getKey(context: RequestContext): Promise<StoredKey> {
  const key = await readStoredKey(context.client, nonEmpty(idIn(context, "key")), context.signal);
  if (key === undefined) throw new ApiError("NOT_FOUND", "key not found");
  return key;
}

async function getRevision(context: RequestContext): Promise<KeyRevision> {
  const [key] = await context.client.kv.keys(bytesOf(nonEmpty(idIn(context, "key"))), { signal: context.signal });
  // A read without the value does not return the lease, so the page names it.
  const leaseId = validate(leaseIdSchema, context.query.get("lease") ?? "0");
  const remaining = await readRemaining(context.client, leaseId, context.signal);
  return { revision: Number(key?.modRevision ?? 0n), ...remaining };
}

/** `until` is the newest revision of the page. `all` also searches all revisions for the earlier lives of the key. */
async function getHistory(context: RequestContext): Promise<KeyHistory> {
  const { client, query, signal } = context;
  const key = nonEmpty(idIn(context, "key"));
  const until = BigInt(validate(revisionSchema, Number(query.get("until"))));
  const search = query.has("all") ? { fullSearchTimeoutMs: historyTimeoutMs } : { onlySinceCreation: true };
  const options = { signal, maxBytes: maxHistoryBytes, until, ...search };
  const history = await readHistory(client, bytesOf(key), options).catch(ignoreCodes("COMPACTED"));
  return history ?? { key: named(key).name, versions: [], before: "compacted" };
}

function readPut(body: unknown): GuardedPut {
  const { key: id, name, value, ...rest } = validate(putSchema, body);
  const key = nonEmpty(id === undefined ? textToKey(name ?? "") : keyOf(id));
  return { key, value: Buffer.from(value.text, value.encoding), ...rest };
}

async function put({ client, body, signal }: RequestContext): Promise<PutResponse> {
  const request = readPut(body);
  await refuseRecord(client, request, signal);
  return { ...named(request.key), revision: await putGuarded(client, request, signal) };
}

async function findPut({ client, body, signal }: RequestContext): Promise<PutResponse | undefined> {
  const request = readPut(body);
  const revision = await findPutRevision(client, request, signal);
  return revision === undefined ? undefined : { ...named(request.key), revision };
}

async function remove({ client, body, signal }: RequestContext): Promise<object> {
  const { key: id, revision, withRecords } = validate(deleteSchema, body);
  const key = nonEmpty(keyOf(id));
  requireConfirmation(await readRecord(client, key, signal), withRecords);
  await deleteGuarded(client, key, revision, signal);
  return {};
}

async function removeBatch({ client, body, signal }: RequestContext): Promise<DeleteBatchResponse> {
  const { prefix: id, revision, from, withRecords } = validate(deleteBatchSchema, body);
  const prefix = keyOf(id);
  const span = spanOf(prefix);
  const start = from === undefined ? span.from : keyOf(from);
  if (!start.startsWith(prefix)) throw new ApiError("INVALID", "invalid from: expected a key under the prefix");
  if (from === undefined) requireConfirmation(await readPartialRecipe(client, prefix, signal), withRecords);
  const { next, ...done } = await deleteBatch(client, { ...span, from: start }, revision, signal);
  return { ...done, ...(next === undefined ? {} : { next: keyId(next) }) };
}

function nonEmpty(key: ByteString): ByteString {
  if (key === "") throw new ApiError("INVALID", "invalid key: expected a non-empty string");
  return key;
}
