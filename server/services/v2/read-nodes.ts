// Implements v2 GET: reads a node, or lists a directory, optionally recursively.
import { ServerError, Status } from "nice-grpc-common";
import type { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { LocalStore } from "../local-store.ts";
import { V2Error } from "./errors.ts";
import { contentOf, isHiddenName, type NodePath, pathOfKey } from "./layout.ts";
import { directoryNode, fileNode, type Node, type NodeTimes } from "./node.ts";
import { ReadSet } from "./read-set.ts";

export interface Found {
  readonly header: ReadSet["header"];
  readonly node: Node;
}

/** Size limits of one response. */
const responseLimits = { nodes: 100_000, valueBytes: 64 * 1024 * 1024 } as const;

const leasesAtOnce = 100;

/** @throws V2Error 100 if the node does not exist, or 104 if an ancestor is a file. */
export async function readNode(
  store: LocalStore,
  path: NodePath,
  isRecursive: boolean,
  caller: LocalCaller,
  times: NodeTimes,
): Promise<Found> {
  for (;;) {
    const found = await ReadSet.read(store, path, caller);
    const { file, directory, inheritedLease, header } = found;
    if (file !== undefined) {
      return { header, node: fileNode(file, await times.fieldsOf(file.lease, inheritedLease)) };
    }
    if (directory === undefined && path !== "") throw new V2Error(100, found.missing, header.revision);
    const own = directory !== undefined && pathOfKey(directory.key).path === path ? directory.lease : 0n;
    const node: Node =
      directory === undefined || path === ""
        ? { dir: true }
        : directoryNode(path, directory, await times.fieldsOf(own, inheritedLease));
    const directories = new Directories(path, node, own, times);
    try {
      await readContent(store, path, header.revision, isRecursive, directories, caller);
    } catch (error) {
      // The revision was compacted during the read. Retry at the current revision.
      if (error instanceof ServerError && error.code === Status.OUT_OF_RANGE) continue;
      throw error;
    }
    return { header, node: await directories.finish() };
  }
}

async function readContent(
  store: LocalStore,
  path: NodePath,
  revision: bigint,
  isRecursive: boolean,
  directories: Directories,
  caller: LocalCaller,
): Promise<void> {
  const { key, rangeEnd } = contentOf(path);
  let from: Uint8Array | undefined = key;
  while (from !== undefined) {
    const start: Uint8Array = from;
    from = undefined;
    parts: for await (const { kvs } of store.rangeInParts({ key: start, rangeEnd, revision }, caller)) {
      for (const kv of kvs) {
        if (directories.add(kv, isRecursive)) continue;
        // In a non-recursive listing, skip the subdirectory's contents with a single seek.
        from = contentOf(directories.lastBelow).rangeEnd;
        break parts;
      }
    }
  }
}

/** Builds a node tree from keys in sorted order. */
class Directories {
  readonly #root: NodePath;
  readonly #byPath = new Map<NodePath, { readonly node: Node; readonly lease: bigint }>();
  readonly #times: NodeTimes;
  readonly #timed: { readonly node: Node; readonly lease: bigint; readonly inherited: bigint }[] = [];
  #count = 0;
  #valueBytes = 0;
  /** The subdirectory to skip after {@link Directories.add} returned false. */
  lastBelow: NodePath = "";

  constructor(root: NodePath, node: Node, lease: bigint, times: NodeTimes) {
    this.#root = root;
    this.#times = times;
    this.#byPath.set(root, { node, lease });
  }

  /** Adds a key. Returns false if it is inside an already listed subdirectory of a non-recursive listing. */
  add(kv: KeyValue, isRecursive: boolean): boolean {
    const { path, isDirectory } = pathOfKey(kv.key);
    if (path === this.#root) return true;
    const names = path.slice(this.#root.length + 1).split("/");
    if (names.some(isHiddenName)) return true;
    // Create nodes for implicit directories, which have no key of their own.
    let above = this.#root;
    for (const name of isDirectory ? names : names.slice(0, -1)) {
      const directory = `${above}/${name}`;
      if (!this.#byPath.has(directory)) {
        this.#put(above, directoryNode(directory, kv), isDirectory && directory === path ? kv.lease : 0n, directory);
      } else if (!isRecursive) {
        this.lastBelow = directory;
        return false;
      }
      above = directory;
      if (!isRecursive) return true;
    }
    if (isDirectory) return true;
    this.#valueBytes += kv.value.length;
    this.#put(above, fileNode(kv), kv.lease, undefined);
    return true;
  }

  #put(above: NodePath, node: Node, lease: bigint, directory: NodePath | undefined): void {
    if (++this.#count > responseLimits.nodes || this.#valueBytes > responseLimits.valueBytes) {
      throw new V2Error(300, "response is too large; list the subdirectories separately");
    }
    const parent = this.#byPath.get(above);
    if (parent === undefined) throw new Error("node was added before its parent directory");
    parent.node.nodes ??= [];
    parent.node.nodes.push(node);
    if (directory !== undefined) this.#byPath.set(directory, { node, lease });
    if (lease !== 0n && lease !== parent.lease) this.#timed.push({ node, lease, inherited: parent.lease });
  }

  async finish(): Promise<Node> {
    for (let done = 0; done < this.#timed.length; done += leasesAtOnce) {
      const part = this.#timed.slice(done, done + leasesAtOnce);
      await Promise.all(
        part.map(async ({ node, lease, inherited }) => {
          Object.assign(node, await this.#times.fieldsOf(lease, inherited));
        }),
      );
    }
    const root = this.#byPath.get(this.#root) as { readonly node: Node };
    // Sort by path. The trailing slash in a directory's key can place it after siblings with longer names.
    for (const { node } of this.#byPath.values()) node.nodes?.sort((a, b) => (String(a.key) < String(b.key) ? -1 : 1));
    return root.node;
  }
}
