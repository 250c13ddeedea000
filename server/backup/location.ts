// A backup location: a directory or an S3 prefix that holds snapshot files. The name of a backup carries its cluster,
// time and revision, so a listing needs no index that could disagree with the files.
import { createWriteStream } from "node:fs";
import { createRequire } from "node:module";
import { isIP } from "node:net";
import { basename, dirname } from "node:path";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { withoutBrackets } from "../../lib/net/host-port.ts";
import { BboltReader, CorruptFileError } from "./bbolt/file-reader.ts";
import { DirectoryStore } from "./directory-store.ts";
import type { Chunks, ObjectStore, S3Address, StoredFile, Verify } from "./object-store.ts";
import { readOrigin, type SnapshotOrigin } from "./snapshot-origin.ts";

export interface BackupInfo {
  /** Derived from flags, so unrelated clusters can have the same one. */
  readonly clusterId: bigint;
  /** The cluster's random identity. Its upper half is the lineage ID. */
  readonly identity: bigint;
  /** Unix time of the snapshot, in milliseconds, rounded down to a second. */
  readonly createdAtMs: number;
  readonly revision: number;
  /** The member that saved it because its location lacked the leader's backup. Such a backup is not in the ledger. */
  readonly memberId?: bigint;
}

export interface StoredBackup extends BackupInfo {
  readonly name: string;
  /** The path or `s3://` URL of the file. */
  readonly url: string;
  readonly sizeBytes: number;
}

/** A snapshot that is not named like a scheduled backup, such as one from `snapshot save`. */
export interface ManualSnapshot extends StoredFile {
  readonly url: string;
}

/** A snapshot consists of whole pages and a SHA-256 hash, which is also how etcd recognizes one. */
const isSnapshotFile = ({ name, sizeBytes }: StoredFile): boolean =>
  name.endsWith(".db") || (!name.endsWith(".part") && sizeBytes > 4096 && sizeBytes % 512 === 32);

/** An operation on a backup location failed. The message names the location and the cause. */
export class BackupLocationError extends Error {
  override readonly name = "BackupLocationError";
}

export const formatIdentity = (identity: bigint): string => identity.toString(16).padStart(16, "0");

/** Returns `quorate-<cluster ID>-<identity>-<UTC time>[-m<member ID>]-r<revision>.db`. */
export function backupNameOf({ clusterId, identity, createdAtMs, revision, memberId }: BackupInfo): string {
  const time = new Date(createdAtMs).toISOString().replace(/[-:]|\.\d+/g, "");
  const member = memberId === undefined ? "" : `-m${memberId.toString(16)}`;
  return `quorate-${clusterId.toString(16)}-${formatIdentity(identity)}-${time}${member}-r${revision}.db`;
}

/** Returns undefined unless `name` is exactly what {@link backupNameOf} produces. */
export function parseBackupName(name: string): BackupInfo | undefined {
  const match = /^quorate-([0-9a-f]{1,16})-([0-9a-f]{16})-(\d{8}T\d{6}Z)(?:-m([0-9a-f]{1,16}))?-r(\d{1,15})\.db$/.exec(
    name,
  );
  if (match === null) return undefined;
  const [, clusterId, identity, time = "", memberId, revision] = match;
  const createdAtMs = Date.parse(time.replace(/^(....)(..)(.....)(..)/, "$1-$2-$3:$4:"));
  if (Number.isNaN(createdAtMs)) return undefined;
  const info = {
    clusterId: BigInt(`0x${clusterId}`),
    identity: BigInt(`0x${identity}`),
    createdAtMs,
    revision: Number(revision),
    ...(memberId !== undefined && { memberId: BigInt(`0x${memberId}`) }),
  };
  return backupNameOf(info) === name ? info : undefined;
}

export const isS3Url = (url: string): boolean => url.startsWith("s3://");

/**
 * Parses `s3://bucket/prefix?endpoint=URL&region=NAME&path-style=BOOLEAN`. As in the AWS CLI, the prefix is not
 * percent-decoded. Returns undefined for a directory.
 *
 * @throws BackupLocationError The message does not repeat the URL, which may contain credentials.
 */
export function parseLocation(url: string): S3Address | undefined {
  if (!/^[a-z][a-z0-9+.-]+:\/\//i.test(url)) return undefined;
  const invalid = (cause: string): Error => new BackupLocationError(`invalid backup location: ${cause}`);
  const match = /^s3:\/\/([\w.-]+)(?:\/([^?@]*))?(?:\?(.*))?$/.exec(url);
  if (match === null) throw invalid("expected a directory or s3://bucket/prefix, without credentials");
  const [, bucket = "", path = "", query] = match;
  const parameters = new URLSearchParams(query);
  if (parameters.keys().some((name) => !["endpoint", "region", "path-style"].includes(name)))
    throw invalid(
      "only the parameters endpoint, region and path-style are supported; set credentials in AWS_* variables",
    );
  const endpoint = parameters.get("endpoint") ?? undefined;
  if (endpoint !== undefined && !(/^https?:\/\/[^@]+$/.test(endpoint) && URL.canParse(endpoint)))
    throw invalid("the endpoint must be an http or https URL without credentials");
  const pathStyle = parameters.get("path-style") ?? undefined;
  if (pathStyle !== undefined && pathStyle !== "true" && pathStyle !== "false")
    throw invalid("path-style must be true or false");
  // The AWS SDK would silently use path style in these cases.
  const host = endpoint === undefined ? "" : withoutBrackets(new URL(endpoint).hostname);
  if (pathStyle === "false" && (isIP(host) !== 0 || !/^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$/.test(bucket)))
    throw invalid("path-style=false needs an endpoint with a host name, and a bucket name that is a DNS label");
  const isPathStyle = pathStyle === undefined ? undefined : pathStyle === "true";
  const prefix = path === "" || path.endsWith("/") ? path : `${path}/`;
  return { bucket, prefix, endpoint, region: parameters.get("region") ?? undefined, isPathStyle };
}

/** Splits the path or `s3://` URL of a file into its location and its name. */
export function splitBackupUrl(url: string): { readonly location: string; readonly name: string } {
  if (!isS3Url(url)) return { location: dirname(url), name: basename(url) };
  const [, location = url, name = "", query = ""] = /^(s3:\/\/[^?]+)\/([^/?]*)(\?.*)?$/.exec(url) ?? [];
  return { location: location + query, name };
}

/** The optional peer dependencies that S3 locations need, at the tested versions. */
const awsSdk = { "@aws-sdk/client-s3": "3.1203.0", "@aws-sdk/lib-storage": "3.1203.0" };

/** Returns the command that installs the AWS SDK, or undefined if it is installed. Does not load the SDK. */
export function awsSdkInstallCommand(): string | undefined {
  const { resolve } = createRequire(import.meta.url);
  try {
    for (const name of Object.keys(awsSdk)) resolve(name);
    return undefined;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw error;
    const packages = Object.entries(awsSdk).map(([name, version]) => `${name}@${version}`);
    return `npm install ${packages.join(" ")} (with --global if Quorate is installed globally)`;
  }
}

/**
 * Opens a directory or an `s3://` URL without accessing it.
 *
 * @throws BackupLocationError if the URL is invalid, or if it needs the AWS SDK and that is not installed.
 */
export async function openBackupLocation(url: string): Promise<BackupLocation> {
  const address = parseLocation(url);
  if (address === undefined) return new BackupLocation(url, new DirectoryStore(url));
  const install = awsSdkInstallCommand();
  if (install !== undefined)
    throw new BackupLocationError(`failed to open ${url}: the AWS SDK is not installed. Run ${install}`);
  // Imported lazily, because the AWS SDK is optional and large.
  const { S3Store } = await import("./s3-store.ts");
  return new BackupLocation(url, new S3Store(address));
}

/** Opens a location for the duration of `work`. */
export async function withLocation<T>(url: string, work: (location: BackupLocation) => Promise<T>): Promise<T> {
  const location = await openBackupLocation(url);
  try {
    return await work(location);
  } finally {
    location.close();
  }
}

/** Reading the origin of a valid snapshot takes about five small reads. */
const originLimits = { reads: 32, bytes: 2 ** 20 };

/** Every method throws {@link BackupLocationError}, or the abort reason of its signal. */
export class BackupLocation {
  readonly url: string;
  readonly #store: ObjectStore;

  constructor(url: string, store: ObjectStore) {
    this.url = url;
    this.#store = store;
  }

  /** Returns the backups of all clusters, oldest first. Other files are ignored. */
  list(signal: AbortSignal): Promise<StoredBackup[]> {
    return this.#attempt(`list the backups in ${this.url}`, signal, async () => {
      const backups: StoredBackup[] = [];
      for await (const { name, sizeBytes } of this.#store.list("quorate-", signal)) {
        const info = parseBackupName(name);
        if (info !== undefined) backups.push({ ...info, name, url: this.#store.urlOf(name), sizeBytes });
      }
      return backups.sort((a, b) => a.createdAtMs - b.createdAtMs || a.revision - b.revision);
    });
  }

  /** Returns the snapshots that {@link list} ignores, oldest first. They are never pruned. */
  listManual(signal: AbortSignal): Promise<ManualSnapshot[]> {
    return this.#attempt(`list the snapshots in ${this.url}`, signal, async () => {
      const snapshots: ManualSnapshot[] = [];
      for await (const file of this.#store.list("", signal)) {
        if (isSnapshotFile(file) && parseBackupName(file.name) === undefined)
          snapshots.push({ ...file, url: this.#store.urlOf(file.name) });
      }
      return snapshots.sort((a, b) => a.modifiedAtMs - b.modifiedAtMs);
    });
  }

  /** Reads the origin from a few pages of a backup. Resolves with undefined if the file is corrupt. */
  readOrigin({ name, url, sizeBytes }: StoredBackup, signal: AbortSignal): Promise<SnapshotOrigin | undefined> {
    return this.#attempt(`read ${url}`, signal, async () => {
      // The reader is synchronous, so it is run again after each range that it lacked has been fetched.
      const fetched = new Map<string, Buffer>();
      while (fetched.size < originLimits.reads) {
        let missing: readonly [offset: number, length: number] | undefined;
        const read = (offset: number, length: number): Buffer => {
          const bytes = fetched.get(`${offset},${length}`);
          if (bytes === undefined && offset < sizeBytes && length <= originLimits.bytes) missing ??= [offset, length];
          return bytes ?? Buffer.alloc(0);
        };
        let origin: SnapshotOrigin | undefined;
        try {
          origin = readOrigin(new BboltReader({ read, sizeBytes: () => sizeBytes }));
        } catch (error) {
          if (!(error instanceof CorruptFileError)) throw error;
        }
        if (missing === undefined) return origin;
        const [start, length] = missing;
        fetched.set(missing.join(), await buffer(this.#store.read(name, signal, { start, end: start + length - 1 })));
      }
      return undefined;
    });
  }

  /** Copies any file of the location to `path`, with mode 0600. The caller removes `path` after a failure. */
  download(name: string, path: string, signal: AbortSignal, onProgress?: (bytes: number) => void): Promise<void> {
    async function* count(chunks: Chunks): Chunks {
      let bytes = 0;
      for await (const chunk of chunks) {
        bytes += chunk.length;
        onProgress?.(bytes);
        yield chunk;
      }
    }
    return this.#attempt(`download ${this.#store.urlOf(name)}`, signal, () =>
      pipeline(count(this.#store.read(name, signal)), createWriteStream(path, { mode: 0o600 }), { signal }),
    );
  }

  /** Stores a backup and returns its URL. See {@link ObjectStore.write}. */
  async upload(info: BackupInfo, chunks: Chunks, verify: Verify, signal: AbortSignal): Promise<string> {
    const name = backupNameOf(info);
    const url = this.#store.urlOf(name);
    await this.#attempt(`write ${url}`, signal, () => this.#store.write(name, chunks, verify, signal));
    return url;
  }

  /** Reads a stored backup and passes it to `verify`, whose error becomes the `cause`. */
  verify({ name, url }: StoredBackup, verify: Verify, signal: AbortSignal): Promise<void> {
    return this.#attempt(`verify ${url}`, signal, () => verify(this.#store.read(name, signal)));
  }

  remove({ name, url }: StoredBackup, signal: AbortSignal): Promise<void> {
    return this.#attempt(`delete ${url}`, signal, () => this.#store.remove(name, signal));
  }

  /** Deletes what interrupted uploads of a cluster have left behind, if they began before `beforeMs`. */
  removeIncomplete(identity: bigint, beforeMs: number, signal: AbortSignal): Promise<void> {
    const isStale = (name: string): boolean => {
      const info = parseBackupName(name);
      return info?.identity === identity && info.createdAtMs < beforeMs;
    };
    return this.#attempt(`delete incomplete uploads in ${this.url}`, signal, () =>
      this.#store.removeIncomplete(isStale, signal),
    );
  }

  async #attempt<T>(action: string, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (cause) {
      signal.throwIfAborted();
      // The error of a failed connection to several addresses has only a code.
      const { message, code, name } = cause as NodeJS.ErrnoException;
      throw new BackupLocationError(`failed to ${action}: ${message || code || name}`, { cause });
    }
  }

  close(): void {
    this.#store.close();
  }
}
