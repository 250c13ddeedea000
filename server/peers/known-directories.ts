// What a data directory knows of itself and of the directories of other members, in a file of its own. A member id has
// one directory for ever, as a host has one key: another one under the same id is a disk that was emptied.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";

const fileName = "directories.json";
/** Members that are remembered. A cluster has a few, and a few that were removed. */
const knownMax = 1000;

interface Content {
  readonly directoryId: bigint;
  readonly isIntroduced: boolean;
  readonly isForced: boolean;
  readonly known: ReadonlyMap<bigint, bigint>;
}

/** Ids are hexadecimal, here as in the log. */
interface DirectoriesFile {
  readonly format: 1;
  readonly directoryId: string;
  readonly isIntroduced: boolean;
  readonly isForced?: boolean;
  readonly known: { readonly [memberId: string]: string };
}

export class KnownDirectories {
  readonly #disk: Disk;
  readonly #folder: string;
  #content: Content;
  #writing: Promise<void> = Promise.resolve();

  private constructor(disk: Disk, folder: string, content: Content) {
    this.#disk = disk;
    this.#folder = folder;
    this.#content = content;
  }

  /**
   * Reads what the directory knows, or gives a new one its id, durably.
   * @param isIntroduced What holds for a directory that knows nothing yet: one that an older version made has a part in
   *   its cluster already.
   * @throws Error when the file is damaged.
   */
  static async open(
    disk: Disk,
    folder: string,
    beginning: { readonly drawId: () => bigint; readonly isIntroduced: boolean },
  ): Promise<KnownDirectories> {
    if (disk.list(folder).includes(fileName)) {
      return new KnownDirectories(disk, folder, read(disk, join(folder, fileName)));
    }
    const content = {
      directoryId: beginning.drawId(),
      isIntroduced: beginning.isIntroduced,
      isForced: false,
      known: new Map<bigint, bigint>(),
    };
    await write(disk, folder, content);
    return new KnownDirectories(disk, folder, content);
  }

  /** This directory's own id. */
  get ownId(): bigint {
    return this.#content.directoryId;
  }

  /** Whether this member may take part in raft, see Gatekeeper. */
  get isIntroduced(): boolean {
    return this.#content.isIntroduced;
  }

  /** Whether the previous start had `--force-new-cluster`. */
  get isForced(): boolean {
    return this.#content.isForced;
  }

  /** The directory of another member, if this one has ever dealt with it. */
  of(memberId: bigint): bigint | undefined {
    return this.#content.known.get(memberId);
  }

  /** Remembers a member's directory, unless it has one already. Durable when it resolves. */
  remember(memberId: bigint, directoryId: bigint): Promise<void> {
    return this.#change((content) => {
      if (content.known.has(memberId)) return content;
      if (content.known.size >= knownMax) throw new Error(`${knownMax} members are known already`);
      return { ...content, known: new Map(content.known).set(memberId, directoryId) };
    });
  }

  /** Remembers that this member may take part. Durable when it resolves. */
  setIntroduced(): Promise<void> {
    return this.#change((content) => ({ ...content, isIntroduced: true }));
  }

  /** Durable when it resolves. */
  setForced(isForced: boolean): Promise<void> {
    return this.#change((content) => (content.isForced === isForced ? content : { ...content, isForced }));
  }

  /** One change after the other; what is not durable yet does not count. */
  #change(change: (content: Content) => Content): Promise<void> {
    const changing = this.#writing.then(async () => {
      const next = change(this.#content);
      if (next === this.#content) return;
      await write(this.#disk, this.#folder, next);
      this.#content = next;
    });
    // Whoever asked for a change hears of its failure; the next one is tried all the same.
    this.#writing = changing.catch(() => undefined);
    return changing;
  }

  /** Resolves when nothing is being written. */
  close(): Promise<void> {
    return this.#writing;
  }
}

/** Whether an earlier start got as far as assigning the directory ID, which happens after the store is created. */
export const hasDirectoryId = (disk: Disk, folder: string): boolean => disk.list(folder).includes(fileName);

function read(disk: Disk, path: string): Content {
  const parsed = readCheckedJson(disk, path) as DirectoriesFile;
  if (parsed.format !== 1) throw new Error(`it was written by a newer version (format ${parsed.format})`);
  const known = Object.entries(parsed.known).map(
    ([member, directory]) => [parseId(member), parseId(directory)] as const,
  );
  const { isIntroduced, isForced = false } = parsed;
  return { directoryId: parseId(parsed.directoryId), isIntroduced, isForced, known: new Map(known) };
}

function write(disk: Disk, folder: string, { directoryId, isIntroduced, isForced, known }: Content): Promise<void> {
  const file: DirectoriesFile = {
    format: 1,
    directoryId: directoryId.toString(16),
    isIntroduced,
    isForced,
    known: Object.fromEntries([...known].map(([member, directory]) => [member.toString(16), directory.toString(16)])),
  };
  return writeCheckedJson(disk, folder, join(folder, fileName), file);
}

const parseId = (text: string): bigint => BigInt(`0x${text}`);
