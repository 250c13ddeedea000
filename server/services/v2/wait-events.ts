// Implements v2 long polling (`wait=true`) on a node or subtree, from any index that has not been compacted.
import { ServerError, Status } from "nice-grpc-common";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { LocalStore } from "../local-store.ts";
import { V2Error } from "./errors.ts";
import { contentOf, directoryKey, fileKey, isHiddenName, type NodePath, pathOfKey } from "./layout.ts";
import { directoryNode, fileNode, type Node, type NodeEvent, type NodeTimes } from "./node.ts";

export interface Wait {
  readonly path: NodePath;
  readonly isRecursive: boolean;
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

/** Returns the key ranges to watch for a node. A recursive watch includes its contents. */
export const watchedKeys = ({ path, isRecursive }: Pick<Wait, "path" | "isRecursive">) => [
  { key: fileKey(path) },
  isRecursive ? contentOf(path) : { key: directoryKey(path) },
];

/**
 * Yields the events from `fromRevision` on. The store does not record the v2 action, so every put is reported as `set`,
 * and a deletion as `expire` if the node's lease no longer exists.
 */
export async function* eventsOf(
  store: LocalStore,
  { fromRevision, ...wait }: Wait,
  caller: LocalCaller,
  times: NodeTimes,
): AsyncGenerator<NodeEvent, void, undefined> {
  const { path } = wait;
  const creations = watchedKeys(wait).map((keys) => ({ ...keys, startRevision: fromRevision, prevKv: true }));
  for await (const { events, canceled, cancelReason, compactRevision } of store.watch(creations, caller)) {
    if (canceled && compactRevision > 0n) throw new V2Error(401, `the requested history has been cleared`);
    // The caller's permission was revoked while it was waiting.
    if (canceled) throw new ServerError(Status.PERMISSION_DENIED, cancelReason);
    const changes = events.flatMap(({ type, kv, prevKv }): Changed[] => {
      if (kv === undefined) return [];
      const isDeletion = type === Event_EventType.DELETE;
      const change = { isDeletion, kv, previous: prevKv, ...pathOfKey(kv.key) };
      return isHiddenBelow(path, change.path) ? [] : [change];
    });
    for (const change of changes) {
      if (!isConsequence(change, changes)) yield await toEvent(change, times);
    }
  }
}

/** Hidden nodes are reported only to watchers of their own path or of a path below them. */
const isHiddenBelow = (path: NodePath, changed: NodePath): boolean =>
  changed
    .slice(path.length + 1)
    .split("/")
    .some(isHiddenName);

/** Returns whether a change is a side effect of another: a parent directory's creation, or a child's deletion. */
function isConsequence({ kv, path, isDirectory, isDeletion }: Changed, changes: readonly Changed[]): boolean {
  return changes.some((other) => {
    if (other.kv.modRevision !== kv.modRevision || other.isDeletion !== isDeletion || other.path === path) return false;
    return isDeletion
      ? other.isDirectory && path.startsWith(`${other.path}/`)
      : isDirectory && other.path.startsWith(`${path}/`);
  });
}

async function toEvent({ kv, previous, path, isDirectory, isDeletion }: Changed, times: NodeTimes): Promise<NodeEvent> {
  const show = (shown: KeyValue): Node => (isDirectory ? directoryNode(path, shown) : fileNode(shown));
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
