// API routes for browsing, searching, watching and editing keys.

import { readHistory } from "../../diagnostics/index.ts";
import { type ByteString, bytesOf } from "../../lib/byte-string.ts";
import { type Root, readableRoots, spanOfRoot } from "../accounts/own-rights.ts";
import { ApiError, toApiError } from "../http/api-error.ts";
import type { Route, Visit } from "../http/routes.ts";
import { deleteGuarded, deleteSome, putGuarded } from "../keys/change-keys.ts";
import { followChanges } from "../keys/changes.ts";
import { readChildren } from "../keys/folder.ts";
import { keyId, keyOf, named, textToKey } from "../keys/key-id.ts";
import { after, readKeys, spanOf } from "../keys/key-span.ts";
import { measure, searchNames } from "../keys/search.ts";
import { readStoredKey, readValue } from "../keys/stored-key.ts";
import type {
  DeleteSomeAnswer,
  FolderPage,
  FolderSize,
  KeyHistory,
  KeyPage,
  KeyRevision,
  PutWireResponse,
  SearchNews,
  StoredKey,
} from "../shared/keys.ts";

const pageMax = 200;

export const keyRoutes: readonly Route[] = [
  { method: "GET", path: "/keys/folder", answer: listFolder },
  { method: "GET", path: "/keys/list", answer: listKeys },
  { method: "GET", path: "/keys/folder-size", answer: measureFolder },
  { method: "GET", path: "/keys/search", lines: search },
  { method: "GET", path: "/keys/changes", lines: follow },
  { method: "GET", path: "/keys/key", answer: showKey },
  { method: "GET", path: "/keys/revision", answer: showRevision },
  { method: "GET", path: "/keys/history", answer: showHistory },
  { method: "POST", path: "/keys/put", change: put },
  { method: "POST", path: "/keys/delete", change: remove },
  { method: "POST", path: "/keys/delete-some", change: removeSome },
];

const idIn = ({ query }: Visit, name: string): ByteString => keyOf(query.get(name) ?? "", name);

const optionalIdIn = (visit: Visit, name: string): ByteString | undefined =>
  visit.query.has(name) ? idIn(visit, name) : undefined;

async function listFolder(visit: Visit): Promise<FolderPage> {
  const { client, signal } = visit;
  const folder = idIn(visit, "folder");
  const from = optionalIdIn(visit, "from");
  const read = async (): Promise<FolderPage> => {
    const { children, next } = await readChildren(client, folder, { from, limit: pageMax, signal });
    // A key that equals the listed prefix is shown as a key, not as a child prefix.
    const entries = children.map((key) => ({ ...named(key), isFolder: key.endsWith("/") && key !== folder }));
    return { entries, ...(next === undefined ? {} : { next: keyId(next) }) };
  };
  return orWithin(visit, folder, read, async (roots) => ({
    entries: roots.map(({ key, isPrefix }) => ({ ...named(key), isFolder: isPrefix })),
    isLimited: true,
  }));
}

/**
 * Calls `all`. If permission is denied, calls `within` with the keys and prefixes under `prefix` that the user can
 * read.
 */
async function orWithin<T>(
  { client, user, signal }: Visit,
  prefix: ByteString,
  all: () => Promise<T>,
  within: (roots: readonly Root[]) => Promise<T>,
): Promise<T> {
  try {
    return await all();
  } catch (error) {
    if (user === undefined || toApiError(error)?.code !== "FORBIDDEN") throw error;
    const roots = (await readableRoots(client, user, signal)).filter(({ key }) => key.startsWith(prefix));
    if (roots.length === 0 && prefix !== "") throw error;
    return within(roots);
  }
}

async function listKeys(visit: Visit): Promise<KeyPage> {
  const { client, query, signal } = visit;
  const prefix = textToKey(query.get("prefix") ?? "");
  const { from, to } = spanOf(prefix);
  const read = async (): Promise<KeyPage> => {
    const span = { from: optionalIdIn(visit, "from") ?? from, to };
    const { keys, count } = await readKeys(client, span, { limit: pageMax, signal });
    return { keys: keys.map(named), ...(keys.length < count ? { next: keyId(after(keys.at(-1)!)) } : {}) };
  };
  return orWithin(visit, prefix, read, async (roots) => {
    const keys: ByteString[] = [];
    for (const root of roots) {
      const limit = pageMax - keys.length;
      if (limit > 0) keys.push(...(await readKeys(client, spanOfRoot(root), { limit, signal })).keys);
    }
    return { keys: keys.map(named) };
  });
}

async function measureFolder(visit: Visit): Promise<FolderSize> {
  const folder = idIn(visit, "folder");
  const { count, revision } = await readKeys(visit.client, spanOf(folder), { limit: 0, signal: visit.signal });
  return { ...named(folder), keys: count, revision };
}

function search(visit: Visit): AsyncIterable<SearchNews> {
  const text = visit.query.get("text") ?? "";
  if (text === "") throw new ApiError("INVALID", "invalid text: expected a non-empty search string");
  return searchIn(visit, textToKey(text), idIn(visit, "folder"));
}

async function* searchIn(visit: Visit, text: ByteString, folder: ByteString): AsyncGenerator<SearchNews> {
  const { client, signal } = visit;
  const grounds = await orWithin(
    visit,
    folder,
    async () => [await measure(client, spanOf(folder), signal)],
    (roots) => Promise.all(roots.map((root) => measure(client, spanOfRoot(root), signal))),
  );
  yield* searchNames(client, text, grounds, signal);
}

function follow(visit: Visit) {
  return followChanges(visit.client, idIn(visit, "prefix"), visit.clock, visit.signal);
}

async function showKey(visit: Visit): Promise<StoredKey> {
  const key = await readStoredKey(visit.client, nonEmpty(idIn(visit, "key")), visit.signal);
  if (key === undefined) throw new ApiError("NOT_FOUND", "key not found");
  return key;
}

async function showRevision(visit: Visit): Promise<KeyRevision> {
  const [key] = await visit.client.kv.keys(bytesOf(nonEmpty(idIn(visit, "key"))), { signal: visit.signal });
  return { revision: Number(key?.modRevision ?? 0n) };
}

function showHistory(visit: Visit): Promise<KeyHistory> {
  const bytesMax = 4 * 1024 * 1024;
  const onlySinceCreation = !visit.query.has("all");
  const key = bytesOf(nonEmpty(idIn(visit, "key")));
  return readHistory(visit.client, key, { signal: visit.signal, bytesMax, onlySinceCreation });
}

async function put({ client, body, signal }: Visit): Promise<PutWireResponse> {
  const { key: id, name, value, revision } = fieldsOf(body);
  const key = nonEmpty(id === undefined && typeof name === "string" ? textToKey(name) : keyOf(id));
  return { ...named(key), revision: await putGuarded(client, key, readValue(value), revisionOf(revision), signal) };
}

async function remove({ client, body, signal }: Visit): Promise<object> {
  const { key, revision } = fieldsOf(body);
  await deleteGuarded(client, nonEmpty(keyOf(key)), revisionOf(revision), signal);
  return {};
}

async function removeSome({ client, body, signal }: Visit): Promise<DeleteSomeAnswer> {
  const { folder: id, revision, from } = fieldsOf(body);
  const folder = keyOf(id, "folder");
  const span = spanOf(folder);
  const start = from === undefined ? span.from : keyOf(from, "from");
  if (!start.startsWith(folder)) throw new ApiError("INVALID", "invalid from: expected a key under the prefix");
  const { next, ...done } = await deleteSome(client, { ...span, from: start }, revisionOf(revision), signal);
  return { ...done, ...(next === undefined ? {} : { next: keyId(next) }) };
}

const fieldsOf = (body: unknown): { readonly [field: string]: unknown } => (body ?? {}) as { [field: string]: unknown };

function nonEmpty(key: ByteString): ByteString {
  if (key === "") throw new ApiError("INVALID", "invalid key: expected a non-empty string");
  return key;
}

function revisionOf(value: unknown): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw new ApiError("INVALID", "revision: expected a whole number");
}
