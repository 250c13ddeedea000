// Persists this member's data directory ID and those of its peers, like SSH's `known_hosts`. A member ID is permanently
// bound to one directory ID; a different one means that the member's data was wiped.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../lib/files/checked-json.ts";
import type { Disk } from "../../lib/files/disk.ts";
import { dataFiles } from "../lib/data-files.ts";

const fileName = dataFiles.directories.name;
/** Maximum number of recorded members, current and removed. */
const maxKnown = 1000;

interface Content {
  readonly directoryId: bigint;
  readonly isRegistered: boolean;
  readonly isForced: boolean;
  readonly known: ReadonlyMap<bigint, bigint>;
}

/** Format of `directories.json`. IDs are hexadecimal, as in log messages. */
interface DirectoriesFile {
  readonly format: 1;
  readonly directoryId: string;
  /** See {@link KnownDirectories.isRegistered}. */
  readonly isIntroduced: boolean;
  readonly isForced?: boolean;
  readonly known: { readonly [memberId: string]: string };
}

export class KnownDirectories {
  readonly #disk: Disk;
  readonly #dir: string;
  #content: Content;
  #writing: Promise<void> = Promise.resolve();

  private constructor(disk: Disk, dir: string, content: Content) {
    this.#disk = disk;
    this.#dir = dir;
    this.#content = content;
  }

  /**
   * Reads the file, or durably creates it with a new directory ID.
   *
   * @throws Error if the file is corrupt.
   */
  static async open(disk: Disk, dir: string, randomId: () => bigint): Promise<KnownDirectories> {
    if (disk.list(dir).includes(fileName)) {
      return new KnownDirectories(disk, dir, read(disk, join(dir, fileName)));
    }
    const content = {
      directoryId: randomId(),
      isRegistered: false,
      isForced: false,
      known: new Map<bigint, bigint>(),
    };
    await write(disk, dir, content);
    return new KnownDirectories(disk, dir, content);
  }

  /** The ID of this data directory. */
  get ownId(): bigint {
    return this.#content.directoryId;
  }

  /** Whether this member may take part in Raft. See `PeerVerifier`. */
  get isRegistered(): boolean {
    return this.#content.isRegistered;
  }

  /** Whether the previous start had `--force-new-cluster`. */
  get isForced(): boolean {
    return this.#content.isForced;
  }

  /** Returns the recorded directory ID of another member, if any. */
  of(memberId: bigint): bigint | undefined {
    return this.#content.known.get(memberId);
  }

  /** Durably records a member's directory ID, unless one is already recorded. */
  remember(memberId: bigint, directoryId: bigint): Promise<void> {
    return this.#change((content) => {
      if (content.known.has(memberId)) return content;
      if (content.known.size >= maxKnown) throw new Error(`too many known members: the limit is ${maxKnown}`);
      return { ...content, known: new Map(content.known).set(memberId, directoryId) };
    });
  }

  /** Durably records that this member may take part in Raft. */
  setRegistered(): Promise<void> {
    return this.#change((content) => ({ ...content, isRegistered: true }));
  }

  /** Durably records whether this start used `--force-new-cluster`. */
  setForced(isForced: boolean): Promise<void> {
    return this.#change((content) => (content.isForced === isForced ? content : { ...content, isForced }));
  }

  /** Applies changes one at a time. A change becomes visible only once it is durable. */
  #change(change: (content: Content) => Content): Promise<void> {
    const changing = this.#writing.then(async () => {
      const next = change(this.#content);
      if (next === this.#content) return;
      await write(this.#disk, this.#dir, next);
      this.#content = next;
    });
    // The error is reported to the caller and does not block later changes.
    this.#writing = changing.catch(() => undefined);
    return changing;
  }

  /** Waits for pending writes. */
  close(): Promise<void> {
    return this.#writing;
  }
}

/** Whether an earlier start got as far as assigning the directory ID, which happens after the store is created. */
export const hasDirectoryId = (disk: Disk, dir: string): boolean => disk.list(dir).includes(fileName);

/** Returns the IDs of all members that have ever registered with this one. Requires {@link hasDirectoryId}. */
export const knownMemberIds = (disk: Disk, dir: string): bigint[] => [...read(disk, join(dir, fileName)).known.keys()];

function read(disk: Disk, path: string): Content {
  const parsed = readCheckedJson(disk, path) as DirectoriesFile;
  if (parsed.format !== 1) throw new Error(`it was written by a newer version (format ${parsed.format})`);
  const known = Object.entries(parsed.known).map(
    ([member, directory]) => [parseId(member), parseId(directory)] as const,
  );
  const { isIntroduced: isRegistered, isForced = false } = parsed;
  return { directoryId: parseId(parsed.directoryId), isRegistered, isForced, known: new Map(known) };
}

function write(disk: Disk, dir: string, { directoryId, isRegistered, isForced, known }: Content): Promise<void> {
  const file: DirectoriesFile = {
    format: 1,
    directoryId: directoryId.toString(16),
    isIntroduced: isRegistered,
    isForced,
    known: Object.fromEntries([...known].map(([member, directory]) => [member.toString(16), directory.toString(16)])),
  };
  return writeCheckedJson(disk, dir, join(dir, fileName), file);
}

const parseId = (text: string): bigint => BigInt(`0x${text}`);
