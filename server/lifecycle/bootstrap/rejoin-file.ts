// The rejoin file outlives a member's data directory. It tells a wiped member that its cluster exists and where, and
// holds the credential with which it may replace its former self. A copy inside the data directory does the same for
// a repair, also in clusters that have never used `--join`.
import { basename, dirname, join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import { areSameUrls } from "../../core/replica/membership/peer-urls.ts";
import { credentialSetting, putSetting, sizeSetting } from "../../core/replica/membership/records.ts";
import { minRepairVoters } from "../../core/replica/membership/repair-handler.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { credentialDigest } from "../../core/state/cluster/member-id.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { StartError } from "../datadir/identity.ts";

/** IDs are hexadecimal. */
export interface RejoinRecord {
  readonly format: 1;
  readonly clusterId: string;
  readonly memberId: string;
  readonly credential: string;
  /** The peer URLs of the other members. */
  readonly peerUrls: readonly string[];
  /** Set if the member runs at other peer URLs than its flags advertise, which a restart ignores. */
  readonly own?: { readonly advertised: readonly string[]; readonly registered: readonly string[] };
}

export interface RejoinFile {
  readonly disk: Disk;
  readonly path: string;
  /** Whether the location is the default. The file is then kept only in clusters that have used `--join`. */
  readonly isDefault: boolean;
}

/** @throws StartError if its directory cannot be read. */
function exists({ disk, path, isDefault }: RejoinFile): boolean {
  try {
    return disk.list(dirname(path)).includes(basename(path));
  } catch (cause) {
    // A service account may have no usable home directory. It cannot have written the file there either.
    if (isDefault || (cause as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw new StartError(`failed to read the rejoin file ${path}: ${(cause as Error).message}`, { cause });
  }
}

/** An unreadable directory may have the file. {@link readRejoinFile} reports the error, if the member needs the file. */
export function mayExist(file: RejoinFile): boolean {
  try {
    return exists(file);
  } catch {
    return true;
  }
}

/**
 * Returns undefined if the file does not exist.
 *
 * @throws StartError if it cannot be read. A member must not take that for a first start.
 */
export function readRejoinFile(file: RejoinFile): RejoinRecord | undefined {
  if (!exists(file)) return undefined;
  const { disk, path } = file;
  try {
    const record = readCheckedJson(disk, path) as RejoinRecord;
    if (record.format !== 1) throw new Error(`it was written by a newer version (format ${record.format})`);
    return record;
  } catch (cause) {
    const remedy = "delete it and start this member with --join";
    throw new StartError(`failed to read the rejoin file ${path}: ${(cause as Error).message}; ${remedy}`, { cause });
  }
}

/** The copy in the member directory. It exists only while the cluster is large enough for a repair. */
export const localRejoinFile = (disk: Disk, dir: string): RejoinFile => ({
  disk,
  path: join(dir, dataFiles.rejoin.name),
  isDefault: false,
});

/**
 * Reads the copy in the member directory, or else `file`.
 *
 * @throws StartError
 */
export function findRejoinRecord(
  disk: Disk,
  dir: string,
  file: RejoinFile | undefined,
): (RejoinRecord & Pick<RejoinFile, "path">) | undefined {
  for (const each of [localRejoinFile(disk, dir), file]) {
    const record = each && readRejoinFile(each);
    if (record !== undefined && each !== undefined) return { ...record, path: each.path };
  }
  return undefined;
}

/** Makes the next join use the advertised peer URLs, also if the member has run at others with the same flags. */
export async function forgetRegisteredUrls(disk: Disk, dir: string, file: RejoinFile | undefined): Promise<void> {
  const found = findRejoinRecord(disk, dir, file);
  if (found?.own === undefined) return;
  const { own: _own, path: _path, ...record } = found;
  await writeCheckedJson(disk, dir, localRejoinFile(disk, dir).path, record);
}

export interface RejoinFileWriterOptions {
  readonly file: RejoinFile | undefined;
  readonly localFile: RejoinFile;
  readonly replica: Replica;
  readonly clusterId: bigint;
  /** Whether this member was started with `--join`. */
  readonly hasJoinFlag: boolean;
  readonly advertisedUrls: readonly string[];
  /** Returns an unpredictable 64-bit number. */
  readonly randomId: () => bigint;
}

/** Keeps a running member's rejoin file current. Create it after the member has caught up with the cluster. */
export class RejoinFileWriter {
  readonly #options: RejoinFileWriterOptions;
  #record: RejoinRecord | undefined;
  /** What each existing file contains. */
  readonly #written = new Map<RejoinFile | undefined, string>();
  #writing: Promise<unknown> = Promise.resolve();

  constructor(options: RejoinFileWriterOptions) {
    this.#options = options;
    for (const file of [options.file, options.localFile]) {
      try {
        const record = file && readRejoinFile(file);
        if (record !== undefined) this.#written.set(file, JSON.stringify(record));
        this.#record = record ?? this.#record;
      } catch (error) {
        // The member's data is intact, so an unreadable file is replaced.
        if (!(error instanceof StartError)) throw error;
      }
    }
  }

  /**
   * Updates each file, then registers its credential with the cluster.
   *
   * @throws ReplicaError, StateError, or the file system's error
   */
  async update(): Promise<void> {
    const { replica, file, localFile, hasJoinFlag } = this.#options;
    const { members, settings } = replica.machine;
    const size = members.list().length;
    if (size >= minRepairVoters) await this.#register(localFile);
    else if (this.#written.delete(localFile)) localFile.disk.remove(localFile.path);
    if (file === undefined || size < 2) return;
    const isUsed = !file.isDefault || hasJoinFlag || this.#written.has(file) || settings.get(sizeSetting) !== undefined;
    if (isUsed) await this.#register(file);
  }

  async #register(file: RejoinFile): Promise<void> {
    const { replica } = this.#options;
    const own = replica.machine.members.get(replica.memberId);
    if (own === undefined) return;
    const { credential } = await this.write(file, []);
    await putSetting(replica, { name: credentialSetting(own.id), value: credentialDigest(credential, own.peerUrls) });
  }

  /** Durably records the other members and one that is about to be added. Writes only if the content changes. */
  write(file: RejoinFile, addedPeerUrls: readonly string[]): Promise<RejoinRecord> {
    const writing = this.#writing.then(async () => {
      const { replica, clusterId, advertisedUrls: advertised } = this.#options;
      const registered = replica.machine.members.get(replica.memberId)?.peerUrls ?? advertised;
      const others = replica.machine.members.list().filter(({ id }) => id !== replica.memberId);
      const record: RejoinRecord = {
        format: 1,
        clusterId: clusterId.toString(16),
        memberId: replica.memberId.toString(16),
        credential: this.#credential(),
        peerUrls: [...new Set([...others.flatMap(({ peerUrls }) => peerUrls), ...addedPeerUrls])].sort(),
        ...(!areSameUrls(registered, advertised) && { own: { advertised, registered } }),
      };
      if (JSON.stringify(record) === this.#written.get(file)) return record;
      await makeDirDurably(file.disk, dirname(file.path));
      await writeCheckedJson(file.disk, dirname(file.path), file.path, record);
      this.#written.set(file, JSON.stringify(record));
      this.#record = record;
      return record;
    });
    // The error is reported to the caller and does not block later writes.
    this.#writing = writing.catch(() => undefined);
    return writing;
  }

  /** Keeps this member's credential, including one inherited from the member that it replaced, but no revoked one. */
  #credential(): string {
    const { replica, clusterId, randomId } = this.#options;
    const { members, settings } = replica.machine;
    const record = this.#record;
    if (record?.clusterId === clusterId.toString(16)) {
      const digest = credentialDigest(record.credential, members.get(replica.memberId)?.peerUrls ?? []);
      const isInherited = settings.get(credentialSetting(replica.memberId)) === digest;
      if (isInherited || record.memberId === replica.memberId.toString(16)) return record.credential;
    }
    return Array.from({ length: 4 }, () => randomId().toString(16).padStart(16, "0")).join("");
  }

  /** Waits for pending writes. */
  async close(): Promise<void> {
    await this.#writing;
  }
}

async function makeDirDurably(disk: Disk, dir: string): Promise<void> {
  disk.makeDir(dir);
  for (let child = dir; dirname(child) !== child; child = dirname(child)) {
    await disk.syncDir(dirname(child)).catch((error: NodeJS.ErrnoException) => {
      // An ancestor that is unreadable, or on a read-only file system, was not changed here.
      if (!["EACCES", "EPERM", "EINVAL", "EROFS"].includes(error.code ?? "")) throw error;
    });
  }
}
