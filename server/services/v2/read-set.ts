// What is at a path and above it, as one read shows it, and the conditions under which that still holds: a change is
// decided on what was read, and made only if nothing of it has changed.
import { ServerError, Status } from "nice-grpc-common";
import {
  Compare,
  Compare_CompareTarget,
  type RequestOp,
  type ResponseHeader,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller } from "../local-calls.ts";
import { keyValueIn, type LocalStore, operation, rangeIn } from "../local-store.ts";
import { V2Error } from "./errors.ts";
import { contentOf, directoriesAbove, directoryKey, fileKey, type NodePath } from "./layout.ts";

interface DirectoryAbove {
  readonly path: NodePath;
  /** Its own key; undefined where it has none or is not there at all. */
  readonly own: KeyValue | undefined;
}

export class ReadSet {
  readonly header: ResponseHeader;
  readonly path: NodePath;
  readonly file: KeyValue | undefined;
  /** The directory's own key, or else the first one in it. */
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
   * Whoever may not see the directories above has them taken for granted: rights to a part of the tree suffice for it.
   * @throws V2Error 104 when something above is a file.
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
    // The root is a directory, whatever a v3 client has put there.
    const file = path === "" ? undefined : keyValueIn(responses, 0);
    return new ReadSet(header, path, above, file, rangeIn(responses, 1).kvs);
  }

  /** Where a path that leads to nothing ends. */
  get missing(): NodePath {
    return this.#above.find(({ own }) => own === undefined)?.path ?? this.path;
  }

  /** The lease of the directory that the node is in, 0 without one: the node must not outlive it. */
  get inheritedLease(): bigint {
    return this.#above.findLast(({ own }) => own !== undefined)?.own?.lease ?? 0n;
  }

  /** That the node, or its absence, and the directories above are as they were read. */
  get unchanged(): Compare[] {
    const { file, directory, path } = this;
    const compares = [compareMod(fileKey(path), file?.modRevision ?? 0n)];
    if (file === undefined) {
      // Nothing was in it, and nothing may be: a condition on a range holds for every key there.
      if (directory === undefined) compares.push(absent(contentOf(path)));
      else compares.push(compareMod(directory.key, directory.modRevision));
    }
    for (const { path: above, own } of this.#above) {
      compares.push(absent({ key: fileKey(above) }), compareMod(directoryKey(above), own?.modRevision ?? 0n));
    }
    return compares;
  }

  /** Makes the directories above that have no key yet. */
  makeDirectoriesAbove(): RequestOp[] {
    const lease = this.inheritedLease;
    return this.#above
      .filter(({ own }) => own === undefined)
      .map(({ path }) => operation.put({ key: directoryKey(path), lease }));
  }
}

function compareMod(key: Uint8Array, revision: bigint): Compare {
  const targetUnion = { $case: "modRevision", value: revision } as const;
  return Compare.create({ key, target: Compare_CompareTarget.MOD, targetUnion });
}

/** That no key is there. */
export function absent(keys: { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array }): Compare {
  const targetUnion = { $case: "createRevision", value: 0n } as const;
  return Compare.create({ ...keys, target: Compare_CompareTarget.CREATE, targetUnion });
}
