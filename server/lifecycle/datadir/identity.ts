// The member ID and cluster ID. They are determined at the first start and stored in `identity.json`; later starts
// ignore the bootstrap flags.
import { join } from "node:path";
import { CorruptFileError, readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import { type Disk, isNoSpaceError } from "../../../lib/files/disk.ts";
import type { MemberConfig } from "../../config.ts";
import type { Member } from "../../core/state/cluster/member-codec.ts";
import { clusterIdOf, memberIdOf } from "../../core/state/cluster/member-id.ts";
import {
  acceptedFeatureVersions,
  checkFeatureVersion,
  checkJoinable,
  initialFeatureVersion,
  supportedFeatureVersions,
} from "../../core/state/feature-version.ts";
import { dataFiles } from "../../lib/data-files.ts";
import type { RunningCluster } from "../../peers/fetch-cluster.ts";

export interface Identity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The members that bootstrapped the cluster, identical on each of them. Empty for a member that joined later. */
  readonly initialMembers: readonly Member[];
  /** Peer addresses to use until the member list is available. */
  readonly initialPeers: readonly InitialPeer[];
}

interface StoredIdentity extends Identity {
  /** See {@link IdentityFile.featureVersion}. */
  readonly featureVersion: number;
}

export interface InitialPeer {
  readonly id: bigint;
  /** The name at bootstrap. Used only in log messages. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/**
 * The member cannot start with its configuration or the contents of its data directory. The message gives the remedy.
 *
 * @experimental
 */
export class StartError extends Error {
  override readonly name = "StartError";
}

/** The only procedure that may lose writes. It says which, and chooses among the survivors and the backup. */
export const lostQuorumAdvice = 'follow "Losing the quorum" in docs/operations/recovery.md';

/** What to do about unusable data if the member cannot repair itself. That data may be the last copy. */
export const recoveryAdvice =
  "If the other members have a quorum, replace this one: move the files in its --data-dir and --wal-dir to another " +
  "directory, and start it with --join and the peer URL of a running member (with auth or TLS, also with a --token " +
  `from \`quorate token create\`, and without \`init\`). Otherwise ${lostQuorumAdvice}. ` +
  'The only member of a cluster needs a backup; see "Default backups" in docs/operations/backup.md.';

/** A file that the member has written is missing. The member can be repaired; see bootstrap/repair.ts. */
export class MissingDataError extends StartError {
  /** The message without the remedy. */
  readonly reason: string;

  constructor(reason: string) {
    super(`${reason}. ${recoveryAdvice}`);
    this.reason = reason;
  }
}

export const missingStoreError = (dir: string): MissingDataError =>
  new MissingDataError(`failed to open the store in ${join(dir, dataFiles.store.name)}: data.mdb is missing or empty`);

const fileName = dataFiles.identity.name;

export const hasIdentity = (disk: Disk, dir: string): boolean => disk.list(dir).includes(fileName);

/**
 * The storage schema version: the layout of the data directory. It is checked before the store is opened, and an
 * unknown version is rejected. bootstrap/schema-migration.ts converts version 1.
 */
export const currentFormat = 2;

interface IdentityFile {
  readonly format: number;
  /** The WAL and the store may hold entries and rows of this cluster feature version. Absent: 1. */
  readonly featureVersion?: number;
  /** `true` until the first start has written `directories.json`. Earlier builds omit it. */
  readonly isNew?: boolean;
  readonly memberId: string;
  readonly clusterId: string;
  readonly initialMembers: readonly IdentityFilePeer[];
  readonly initialPeers: readonly IdentityFilePeer[];
}

interface IdentityFilePeer {
  readonly id: string;
  readonly name?: string;
  readonly peerUrls: readonly string[];
  readonly isLearner?: boolean;
}

/** A cluster that has added this member under `memberId`. */
export interface JoinedCluster extends RunningCluster {
  readonly memberId: bigint;
}

/** @throws StartError or FeatureVersionError */
export function loadIdentity(disk: Disk, dir: string, config: IdentityConfig): Identity {
  const identity = readIdentity(disk, join(dir, fileName));
  const accepted = acceptedFeatureVersions(config);
  checkFeatureVersion(`open the data directory ${config.dataDir}`, identity.featureVersion, accepted);
  return identity;
}

/**
 * Durably writes the identity of a member that has joined a cluster, or else of an initial member of a new one.
 *
 * @throws StartError or FeatureVersionError, in which case nothing was written.
 */
export async function createIdentity(
  disk: Disk,
  dir: string,
  config: IdentityConfig,
  joined: JoinedCluster | undefined,
): Promise<Identity> {
  const identity: StoredIdentity =
    joined === undefined ? initialIdentityOf(config) : { ...joined, initialMembers: [], initialPeers: joined.members };
  checkJoinable(identity.featureVersion, acceptedFeatureVersions(config));
  await writeIdentity(disk, dir, identity);
  return identity;
}

/** Returns the peer URLs of the other members in `--initial-cluster`. */
export const otherPeerUrls = ({ name, initialCluster }: Pick<MemberConfig, "name" | "initialCluster">): string[] =>
  initialCluster.filter((member) => member.name !== name).flatMap(({ peerUrls }) => peerUrls);

/** The settings that determine the initial members of a cluster. */
export type FirstMember = Pick<
  MemberConfig,
  "name" | "initialCluster" | "initialClusterToken" | "initialAdvertisePeerUrls"
>;

type IdentityConfig = FirstMember & Pick<MemberConfig, "dataDir" | "maxFeatureVersion">;

/**
 * Writes the identity of an initial member of a cluster that is restored from a snapshot.
 *
 * @param origin Identifies the snapshot. The cluster ID is derived from it.
 * @param featureVersion That of the restored state.
 * @throws StartError
 */
export async function writeOriginalIdentity(
  disk: Disk,
  dir: string,
  member: FirstMember,
  origin: Uint8Array,
  featureVersion = supportedFeatureVersions.min,
): Promise<void> {
  await writeIdentity(disk, dir, { ...initialIdentityOf(member, origin), featureVersion });
}

function initialIdentityOf(config: FirstMember, origin?: Uint8Array): StoredIdentity {
  const initialPeers = config.initialCluster.map(({ name, peerUrls }) => {
    return { id: memberIdOf(peerUrls, config.initialClusterToken), name, peerUrls, isLearner: false };
  });
  const own = initialPeers.find(({ name }) => name === config.name);
  if (own === undefined) {
    throw new StartError(`invalid --initial-cluster: it must include this member, whose --name is ${config.name}`);
  }
  const ids = initialPeers.map(({ id }) => id);
  const clusterId = clusterIdOf(ids, origin);
  return {
    memberId: own.id,
    clusterId,
    initialMembers: initialPeers.map(toInitialMember),
    initialPeers,
    featureVersion: supportedFeatureVersions.min,
  };
}

/** Builds the startup error for a member whose peers have recorded a different data directory for it. */
export function dataDirMismatchError({ memberId }: Identity, config: MemberConfig, cause: Error): StartError {
  const id = memberId.toString(16);
  return new StartError(
    `member ${id} has already been bootstrapped with another data directory (${cause.message}). It cannot vote ` +
      "without the entries that it acknowledged. If that directory is elsewhere, set --data-dir to it. " +
      `${recoveryAdvice} To replace it manually: ` +
      `\`quorate member remove ${id}\`, ` +
      `\`quorate member add ${config.name} --peer-urls=${config.initialAdvertisePeerUrls.join()}\`, empty ` +
      `${config.dataDir} and start with --initial-cluster-state existing. ` +
      "If the cluster has never been operational, empty the data directories of all members instead.",
    { cause },
  );
}

function readIdentity(disk: Disk, path: string): StoredIdentity {
  try {
    const parsed = readCheckedJson(disk, path) as IdentityFile;
    if (parsed.format !== currentFormat) {
      throw new StartError(
        `failed to read ${path}: it was written by ${parsed.format > currentFormat ? "a newer" : "an older"} version ` +
          `(format ${parsed.format}); start that version, or restore a snapshot into an empty data directory`,
      );
    }
    return {
      memberId: BigInt(`0x${parsed.memberId}`),
      clusterId: BigInt(`0x${parsed.clusterId}`),
      initialMembers: parsed.initialMembers.map((peer) => toInitialMember(fromFilePeer(peer))),
      initialPeers: parsed.initialPeers.map(fromFilePeer),
      featureVersion: parsed.featureVersion ?? initialFeatureVersion,
    };
  } catch (cause) {
    if (cause instanceof StartError) throw cause;
    throw new StartError(`${path} is corrupt: ${(cause as Error).message}`, { cause });
  }
}

/** Whether `snapshot restore` created this member: its cluster ID then also depends on the snapshot. */
export function wasRestored(disk: Disk, dir: string): boolean {
  const { clusterId, initialMembers } = readIdentity(disk, join(dir, fileName));
  return initialMembers.length > 0 && clusterId !== clusterIdOf(initialMembers.map(({ id }) => id));
}

/**
 * Returns whether the member has had all its files, so that a missing one is lost and not a sign of an interrupted first
 * start. False if `identity.json` is missing or unusable, which {@link loadIdentity} handles.
 */
export function hasBeenComplete(disk: Disk, dir: string): boolean {
  if (storedFormat(disk, dir) !== currentFormat) return false;
  const { isNew } = readCheckedJson(disk, join(dir, fileName)) as IdentityFile;
  // The restore of an earlier build has not recorded that its member is new.
  return !(isNew ?? wasRestored(disk, dir));
}

/** Durably makes {@link hasBeenComplete} true. Call it once `directories.json` exists. */
export async function recordCompletion(disk: Disk, dir: string): Promise<void> {
  if (!hasIdentity(disk, dir) || hasBeenComplete(disk, dir)) return;
  const path = join(dir, fileName);
  try {
    await writeCheckedJson(disk, dir, path, { ...readCheckedJson(disk, path), isNew: false });
  } catch (error) {
    // A member must be able to start on a full disk. The next start retries.
    if (!isNoSpaceError(error)) throw error;
  }
}

/** Returns the storage schema version. Undefined if `identity.json` is missing or corrupt, which {@link loadIdentity} handles. */
export function storedFormat(disk: Disk, dir: string): number | undefined {
  if (!hasIdentity(disk, dir)) return undefined;
  try {
    return (readCheckedJson(disk, join(dir, fileName)) as IdentityFile).format;
  } catch (error) {
    if (error instanceof CorruptFileError) return undefined;
    throw error;
  }
}

/**
 * Durably records the current storage schema version, so that older builds fail to start. It always writes the file,
 * because an earlier call may have ended between the rename and the fsync.
 */
export function raiseFormat(disk: Disk, dir: string): Promise<void> {
  const path = join(dir, fileName);
  return writeCheckedJson(disk, dir, path, { ...readCheckedJson(disk, path), format: currentFormat });
}

/** Durably raises the feature version of the data directory, so that builds that do not support it fail to start. */
export async function recordFeatureVersion(disk: Disk, dir: string, featureVersion: number): Promise<void> {
  const path = join(dir, fileName);
  const content = readCheckedJson(disk, path) as IdentityFile;
  if (featureVersion <= (content.featureVersion ?? initialFeatureVersion)) return;
  await writeCheckedJson(disk, dir, path, { ...content, featureVersion });
}

function writeIdentity(disk: Disk, dir: string, identity: StoredIdentity): Promise<void> {
  const content: IdentityFile = {
    format: currentFormat,
    featureVersion: identity.featureVersion,
    isNew: true,
    memberId: identity.memberId.toString(16),
    clusterId: identity.clusterId.toString(16),
    initialMembers: identity.initialMembers.map(({ id, peerUrls }) => ({ id: id.toString(16), peerUrls })),
    initialPeers: identity.initialPeers.map(toFilePeer),
  };
  return writeCheckedJson(disk, dir, join(dir, fileName), content);
}

/** Returns the member list entry of an initial member. Its name and client URLs are published once it has started. */
export function toInitialMember({ id, peerUrls }: Pick<InitialPeer, "id" | "peerUrls">): Member {
  return { id, name: "", peerUrls, clientUrls: [], isLearner: false, directoryId: 0n };
}

function toFilePeer({ id, name, peerUrls, isLearner }: InitialPeer): IdentityFilePeer {
  return { id: id.toString(16), name, peerUrls, isLearner };
}

function fromFilePeer({ id, name = "", peerUrls, isLearner = false }: IdentityFilePeer): InitialPeer {
  return { id: BigInt(`0x${id}`), name, peerUrls, isLearner };
}
