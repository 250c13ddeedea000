// Reads a node and its ancestors in one txn, and builds the compares that verify that they are unchanged. v2 writes use
// this for optimistic concurrency control.

import { ServerError, Status } from "nice-grpc-common";
import {
  Compare,
  Compare_CompareTarget,
  type RequestOp,
  type ResponseHeader,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller } from "../local-calls.ts";
import { compareKey, keyValueIn, type LocalStore, operation, rangeIn } from "../local-store.ts";
import { V2Error } from "./errors.ts";
import { contentOf, directoriesAbove, directoryKey, fileKey, type NodePath } from "./layout.ts";

interface DirectoryAbove {
  readonly path: NodePath;
  /** The directory's key. Undefined if the directory is implicit or does not exist. */
  readonly own: KeyValue | undefined;
}

export class ReadSet {
  readonly header: ResponseHeader;
  readonly path: NodePath;
  readonly file: KeyValue | undefined;
  /** The directory's key or, for an implicit directory, the first key in it. */
  readonly directory: KeyValue | undefined;
  readonly isEmpty: boolean;
  readonly #above: readonly DirectoryAbove[];

  private constructor(
    header: ResponseHeader,
    path: NodePath,
    above: readonly DirectoryAbove[],
    file: KeyValue | undefined,
    content: readonly KeyValue[],
  ) {
    this.header = header;
    this.path = path;
    this.file = file;
    this.directory = file === undefined ? content[0] : undefined;
    this.isEmpty = content.every(({ key }) => Buffer.compare(key, directoryKey(path)) === 0);
    this.#above = above;
  }

  /**
   * Reads the node at `path`. If the caller may not read the ancestors, they are assumed to exist, so that permissions
   * on a subtree are sufficient.
   *
   * @throws V2Error 104 if an ancestor is a file.
   */
  static async read(store: LocalStore, path: NodePath, caller: LocalCaller): Promise<ReadSet> {
    const directories = directoriesAbove(path);
    try {
      return await ReadSet.#readWith(store, path, directories, caller);
    } catch (error) {
      const isDenied = error instanceof ServerError && error.code === Status.PERMISSION_DENIED;
      if (!isDenied || directories.length === 0) throw error;
      return ReadSet.#readWith(store, path, [], caller);
    }
  }

  static async #readWith(
    store: LocalStore,
    path: NodePath,
    directories: readonly NodePath[],
    caller: LocalCaller,
  ): Promise<ReadSet> {
    const { header, responses } = await store.txn(
      {
        success: [
          operation.range({ key: fileKey(path) }),
          operation.range({ ...contentOf(path), limit: 2n, keysOnly: true }),
          ...directories.flatMap((directory) => [
            operation.range({ key: fileKey(directory), keysOnly: true }),
            operation.range({ key: directoryKey(directory) }),
          ]),
        ],
      },
      caller,
    );
    const above = directories.map((directory, index) => {
      if (keyValueIn(responses, 2 + 2 * index) !== undefined) throw new V2Error(104, directory, header.revision);
      return { path: directory, own: keyValueIn(responses, 3 + 2 * index) };
    });
    // The root is always a directory, even if a v3 client has written its key.
    const file = path === "" ? undefined : keyValueIn(responses, 0);
    return new ReadSet(header, path, above, file, rangeIn(responses, 1).kvs);
  }

  /** The first component of the path that does not exist. */
  get missing(): NodePath {
    return this.#above.find(({ own }) => own === undefined)?.path ?? this.path;
  }

  /** The lease of the nearest ancestor directory, or 0. The node must not outlive it. */
  get inheritedLease(): bigint {
    return this.#above.findLast(({ own }) => own !== undefined)?.own?.lease ?? 0n;
  }

  /** Compares that hold only if the node and its ancestors are unchanged since they were read. */
  get unchanged(): Compare[] {
    const { file, directory, path } = this;
    const compares = [compareKey(fileKey(path), "modRevision", file?.modRevision ?? 0n)];
    if (file === undefined) {
      // The directory must still be empty. A compare on a range applies to every key in it.
      if (directory === undefined) compares.push(absent(contentOf(path)));
      else compares.push(compareKey(directory.key, "modRevision", directory.modRevision));
    }
    for (const { path: above, own } of this.#above) {
      const isUnchanged = compareKey(directoryKey(above), "modRevision", own?.modRevision ?? 0n);
      compares.push(absent({ key: fileKey(above) }), isUnchanged);
    }
    return compares;
  }

  /** Returns the operations that create missing ancestor directories. */
  makeDirectoriesAbove(): RequestOp[] {
    const lease = this.inheritedLease;
    return this.#above
      .filter(({ own }) => own === undefined)
      .map(({ path }) => operation.put({ key: directoryKey(path), lease }));
  }
}

/** Returns a compare that holds if the key or range is empty. */
export function absent(keys: { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array }): Compare {
  const targetUnion = { $case: "createRevision", value: 0n } as const;
  return Compare.create({ ...keys, target: Compare_CompareTarget.CREATE, targetUnion });
}
