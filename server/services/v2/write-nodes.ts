// Implements v2 writes. Each write reads the current state, then commits one txn that succeeds only if that state is
// unchanged, and retries otherwise. A write is therefore atomic and has a single index.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Compare, RequestOp } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { LocalCaller } from "../local-calls.ts";
import { type LocalStore, operation } from "../local-store.ts";
import { V2Error } from "./errors.ts";
import type { KeysRequest, Previous } from "./keys-request.ts";
import { contentOf, directoryKey, fileKey, type NodePath } from "./layout.ts";
import { directoryNode, fileNode, type Node, type NodeEvent, type NodeTimes } from "./node.ts";
import { absent, ReadSet } from "./read-set.ts";

export interface Change {
  readonly header: ReadSet["header"];
  readonly event: NodeEvent;
}

/** The dependencies of a write. */
export interface ChangeContext {
  readonly store: LocalStore;
  readonly caller: LocalCaller;
  readonly times: NodeTimes;
  readonly random: SeededRandom;
}

/** A write that is ready to commit. */
interface Plan {
  readonly when?: readonly Compare[];
  readonly operations: readonly RequestOp[];
  /** Builds the response event from the index of the commit. */
  readonly toEvent: (index: number) => NodeEvent;
  /** A lease to revoke after the commit, because no node uses it any more. */
  readonly oldLease?: bigint;
}

/** Maximum attempts when a write conflicts with concurrent writes. */
const maxAttempts = 100;

/**
 * The ID prefix ("v2") of leases that this API grants. Each is used by one node, or by a directory and its contents.
 */
const leaseMark = 0x7632n << 48n;
const isOwnLease = (lease: bigint): boolean => lease >> 48n === leaseMark >> 48n;

/**
 * A deleted node's lease is left to expire, so that watchers report `delete` instead of `expire`. A lease with a longer
 * TTL than this is revoked.
 */
const maxIdleLeaseSeconds = 600;

/** In-order keys are named by a zero-padded index. In practice, every such name sorts below `lastOfNames`. */
const nameDigits = 20;
const lastOfNames = "00001";

export function change(request: KeysRequest, context: ChangeContext): Promise<Change> {
  const { method, path } = request;
  if (path === "" && method !== "POST") return rejectRoot(context);
  if (method === "POST") return append(request, context);
  return commitWithRetry(
    context,
    () => path,
    (found) => (method === "DELETE" ? remove(request, found, context) : put(request, found, context)),
  );
}

async function rejectRoot({ store, caller }: ChangeContext): Promise<never> {
  const { header } = await store.range({ key: fileKey(""), keysOnly: true }, caller);
  throw new V2Error(107, "/", header.revision);
}

/** Reads, plans and commits a write, retrying on conflict. `decide` returns undefined if it detects one itself. */
async function commitWithRetry(
  context: ChangeContext,
  pathNow: () => NodePath | Promise<NodePath>,
  decide: (found: ReadSet) => Promise<Plan | NodeEvent | undefined>,
): Promise<Change> {
  const { store, caller } = context;
  for (let tries = 0; tries < maxAttempts; tries++) {
    caller.signal.throwIfAborted();
    const found = await ReadSet.read(store, await pathNow(), caller);
    const plan = await decide(found);
    if (plan === undefined) continue;
    if ("action" in plan) return { header: found.header, event: plan };
    const { when = [], operations, toEvent, oldLease } = plan;
    const txn = { compare: [...found.unchanged, ...when], success: [...operations] };
    const { succeeded, header } = await store.txn(txn, caller);
    if (!succeeded) continue;
    // A failure is harmless, because the lease expires anyway.
    if (oldLease !== undefined) store.revokeLease(oldLease, caller).catch(() => undefined);
    return { header, event: toEvent(Number(header.revision)) };
  }
  throw new V2Error(300, "too many concurrent updates to this key");
}

async function put(request: KeysRequest, found: ReadSet, context: ChangeContext): Promise<Plan | NodeEvent> {
  const { path, previous, isRefresh, ttlSeconds, isDirectory } = request;
  const { file, directory, header, inheritedLease } = found;
  const errorOf = (code: 100 | 102 | 105): V2Error =>
    new V2Error(code, code === 100 ? found.missing : path, header.revision);
  const compares = previous.value !== undefined || previous.index !== undefined;
  const exists = file !== undefined || directory !== undefined;
  if (previous.exists === false && exists) throw errorOf(105);
  if ((previous.exists === true || (previous.exists === undefined && (compares || isRefresh))) && !exists) {
    throw errorOf(100);
  }
  const { times } = context;
  if (directory !== undefined) {
    const isTimeOnly = previous.exists === true && !compares && request.value === "";
    const renewed = isTimeOnly && (await renewDirectory(request, found, context));
    if (renewed) return renewed;
    throw errorOf(102);
  }
  if (file !== undefined && previous.exists !== false && compares) checkPrevious(previous, found);
  const prevNode = file === undefined ? undefined : fileNode(file, await times.fieldsOf(file.lease, inheritedLease));
  const action = actionOf(previous, compares);
  if (isRefresh && file !== undefined && (await isRenewed(file.lease, found, ttlSeconds, context))) {
    return eventOf(action, fileNode(file, times.fields(ttlSeconds as number)), prevNode);
  }
  const { lease, time } = await leaseFor(ttlSeconds, found, context);
  const value = isRefresh && file !== undefined ? file.value : Buffer.from(request.value);
  const operations = found.makeDirectoriesAbove();
  if (isDirectory) {
    if (file !== undefined) operations.push(operation.deleteRange({ key: fileKey(path) }));
    operations.push(operation.put({ key: directoryKey(path), lease }));
  } else operations.push(operation.put({ key: fileKey(path), value, lease }));
  const createdAt = isDirectory || file === undefined ? undefined : Number(file.createRevision);
  return {
    operations,
    toEvent: (index) => {
      const indices = { modifiedIndex: index, createdIndex: createdAt ?? index };
      const what = isDirectory ? ({ dir: true } as const) : { value: Buffer.from(value).toString() };
      return eventOf(action, { key: path, ...what, ...time, ...indices }, prevNode);
    },
    ...(file !== undefined && file.lease !== inheritedLease && isOwnLease(file.lease) ? { oldLease: file.lease } : {}),
  };
}

function actionOf({ exists }: Previous, compares: boolean): string {
  if (exists === false) return "create";
  if (compares) return "compareAndSwap";
  return exists === true ? "update" : "set";
}

const eventOf = (action: string, node: Node, prevNode: Node | undefined): NodeEvent =>
  prevNode === undefined ? { action, node } : { action, node, prevNode };

/** @throws V2Error 101 if `prevValue` or `prevIndex` does not match. */
function checkPrevious({ value, index }: Previous, { file, header }: ReadSet): void {
  if (file === undefined) return;
  const found = Buffer.from(file.value).toString();
  const differences = [
    ...(value === undefined || value === found ? [] : [`[${value} != ${found}]`]),
    ...(index === undefined || index === file.modRevision ? [] : [`[${index} != ${file.modRevision}]`]),
  ];
  if (differences.length > 0) throw new V2Error(101, differences.join(" "), header.revision);
}

/** Returns a lease with the given TTL, or the parent directory's lease if that expires sooner. */
async function leaseFor(
  ttlSeconds: number | undefined,
  { inheritedLease }: ReadSet,
  { store, caller, times, random }: ChangeContext,
): Promise<{ readonly lease: bigint; readonly time: Partial<Node> }> {
  if (ttlSeconds === undefined) return { lease: inheritedLease, time: {} };
  const time = times.fields(ttlSeconds);
  const above = inheritedLease === 0n ? undefined : await store.leaseTime(inheritedLease, caller);
  if (above !== undefined && above.leftSeconds <= ttlSeconds) return { lease: inheritedLease, time };
  const id = leaseMark | (BigInt(random.below(0x1_0000)) << 32n) | BigInt(random.below(0x1_0000_0000));
  const { ID } = await store.grantLease(ttlSeconds, caller, id);
  return { lease: ID, time };
}

/**
 * Renews the node's own lease if its granted TTL equals `ttlSeconds`, and returns whether it did. This produces no
 * watch event.
 */
async function isRenewed(
  lease: bigint,
  { inheritedLease }: ReadSet,
  ttlSeconds: number | undefined,
  { store, caller }: ChangeContext,
): Promise<boolean> {
  if (lease === inheritedLease || !isOwnLease(lease)) return false;
  const time = await store.leaseTime(lease, caller);
  return time?.grantedSeconds === ttlSeconds && (await store.renewLease(lease, caller));
}

async function renewDirectory(
  { path, ttlSeconds }: KeysRequest,
  found: ReadSet,
  context: ChangeContext,
): Promise<NodeEvent | undefined> {
  const { directory } = found;
  if (directory === undefined || ttlSeconds === undefined) return undefined;
  if (!(await isRenewed(directory.lease, found, ttlSeconds, context))) return undefined;
  const node = directoryNode(path, directory, context.times.fields(ttlSeconds));
  return { action: "update", node, prevNode: node };
}

async function remove(request: KeysRequest, found: ReadSet, { times }: ChangeContext): Promise<Plan> {
  const { path, previous, isDirectory, isRecursive } = request;
  const { file, directory, header, isEmpty, inheritedLease } = found;
  const compares = previous.value !== undefined || previous.index !== undefined;
  if (file === undefined && directory === undefined) throw new V2Error(100, found.missing, header.revision);
  if (directory !== undefined) {
    if (compares || !(isDirectory || isRecursive)) throw new V2Error(102, path, header.revision);
    if (!isEmpty && !isRecursive) throw new V2Error(108, path, header.revision);
    const prevNode = directoryNode(path, directory, await times.fieldsOf(directory.lease, inheritedLease));
    const { createdIndex } = prevNode;
    return {
      operations: [operation.deleteRange(contentOf(path))],
      toEvent: (index) => ({
        action: "delete",
        node: { key: path, dir: true, modifiedIndex: index, createdIndex } as Node,
        prevNode,
      }),
    };
  }
  if (file === undefined) throw new V2Error(100, path, header.revision);
  if (compares) checkPrevious(previous, found);
  const prevNode = fileNode(file, await times.fieldsOf(file.lease, inheritedLease));
  const { createdIndex } = prevNode;
  const isLong = prevNode.ttl !== undefined && prevNode.ttl > maxIdleLeaseSeconds && isOwnLease(file.lease);
  return {
    operations: [operation.deleteRange({ key: fileKey(path) })],
    toEvent: (index) => ({
      action: compares ? "compareAndDelete" : "delete",
      node: { key: path, modifiedIndex: index, createdIndex } as Node,
      prevNode,
    }),
    ...(isLong ? { oldLease: file.lease } : {}),
  };
}

/** Implements POST: creates an in-order key, named after the next index so that it sorts after all earlier ones. */
async function append(request: KeysRequest, context: ChangeContext): Promise<Change> {
  const { store, caller } = context;
  let namedAtRevision = 0n;
  const nextPath = async (): Promise<NodePath> => {
    const { header } = await store.range({ key: fileKey(request.path), keysOnly: true }, caller);
    namedAtRevision = header.revision;
    return `${request.path}/${String(header.revision + 1n).padStart(nameDigits, "0")}`;
  };
  const previous = { exists: false, value: undefined, index: undefined };
  return commitWithRetry(context, nextPath, async (found) => {
    // A concurrent POST may have taken the name between the two reads.
    if ((found.file ?? found.directory) !== undefined && found.header.revision > namedAtRevision) return undefined;
    const plan = await put({ ...request, path: found.path, previous, isRefresh: false }, found, context);
    const laterNames = { key: fileKey(found.path), rangeEnd: fileKey(`${request.path}/${lastOfNames}`) };
    return "action" in plan ? plan : { ...plan, when: [absent(laterNames)] };
  });
}
