// Who this member is: its id and its cluster's. Decided at the first start, kept in a file of its own, and from then
// on the flags that decided it are not looked at again.
import { join } from "node:path";
import type { MemberConfig } from "../config.ts";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import type { Member } from "../state/cluster/member-codec.ts";
import { clusterIdOf, memberIdOf } from "../state/cluster/member-id.ts";
import {
  acceptedFeatureVersions,
  checkFeatureVersion,
  initialFeatureVersion,
  supportedFeatureVersions,
} from "../state/feature-version.ts";

export interface Identity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The cluster's first members, as every one of them was told; none for a member that joined later. */
  readonly initialMembers: readonly Member[];
  /** Where to find others before the table of members says so. */
  readonly initialPeers: readonly InitialPeer[];
}

interface StoredIdentity extends Identity {
  /** See {@link IdentityFile.featureVersion}. */
  readonly featureVersion: number;
}

export interface InitialPeer {
  readonly id: bigint;
  /** As this member was told; only for people to read. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/** The member cannot be started as it is configured, or from what its folder holds. The message says what to do. */
export class StartError extends Error {
  override readonly name = "StartError";
}

const fileName = "identity.json";
/** A member that is being restored has this folder below its data directory, until all of it is there. */
export const unfinishedName = "member.restoring";

/**
 * The storage schema version: the layout of the data directory. Every build reads it before opening the store and refuses one it does not know.
 * - 1: the store is written by lmdb 3.x.
 * - 2: the store is written by lmdb 2.x, in generations (storage/generations.ts).
 */
export const currentFormat = 2;

interface IdentityFile {
  readonly format: number;
  /** The WAL and the store may hold entries and rows of this cluster feature version. Absent in older directories. */
  readonly featureVersion?: number;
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

/** What a running cluster says of itself. */
export interface RunningCluster {
  readonly clusterId: bigint;
  readonly members: readonly Member[];
  readonly featureVersion: number;
}

/**
 * Reads who this member is, or decides it and writes it down durably.
 * @param askCluster Asks the members at these URLs, in this order, who they are, and gives the first answer; for a member
 *   that joins a running cluster.
 * @throws StartError FeatureVersionError Nothing was written then.
 */
export async function loadIdentity(
  disk: Disk,
  folder: string,
  config: MemberConfig,
  askCluster: (peerUrls: readonly string[]) => Promise<RunningCluster | undefined>,
): Promise<Identity> {
  const accepted = acceptedFeatureVersions(config);
  if (disk.list(folder).includes(fileName)) {
    const identity = readIdentity(disk, join(folder, fileName));
    checkFeatureVersion(`open the data directory ${config.dataDir}`, identity.featureVersion, accepted);
    return identity;
  }
  const identity =
    config.initialClusterState === "existing" ? await joinCluster(config, askCluster) : createIdentity(config);
  checkFeatureVersion("join the cluster", identity.featureVersion, accepted);
  await writeIdentity(disk, folder, identity);
  return identity;
}

/** Where the settings say that the other members are. */
export const otherPeerUrls = ({ name, initialCluster }: Pick<MemberConfig, "name" | "initialCluster">): string[] =>
  initialCluster.filter((member) => member.name !== name).flatMap(({ peerUrls }) => peerUrls);

/** A member that was added to a running cluster is known there by its peer URLs. */
async function joinCluster(
  config: MemberConfig,
  askCluster: (peerUrls: readonly string[]) => Promise<RunningCluster | undefined>,
): Promise<StoredIdentity> {
  const others = otherPeerUrls(config);
  const ownUrls = [...config.initialAdvertisePeerUrls].sort().join();
  const ownIn = ({ members }: RunningCluster) =>
    members.find(({ peerUrls }) => [...peerUrls].sort().join() === ownUrls);
  let cluster = await askCluster(others);
  // One that lags behind may not have heard of this member yet: each is to be the first that is asked.
  for (let first = 1; first < others.length && cluster !== undefined && ownIn(cluster) === undefined; first++) {
    cluster = (await askCluster([...others.slice(first), ...others.slice(0, first)])) ?? cluster;
  }
  if (cluster === undefined) {
    throw new StartError(
      `no member of the existing cluster answers at ${others.join(", ") || "(no other member in --initial-cluster)"}; ` +
        "the peer URLs in --initial-cluster are to be those that `quorate member list` shows, and a quorum of these members " +
        "has to run. Only a cluster that never existed begins with --initial-cluster-state new",
    );
  }
  const own = ownIn(cluster);
  if (own === undefined) {
    throw new StartError(
      `the cluster has no member with the peer URLs ${ownUrls}; ` +
        `add it first: quorate member add ${config.name} --peer-urls=${ownUrls}`,
    );
  }
  const { clusterId, members, featureVersion } = cluster;
  return { memberId: own.id, clusterId, initialMembers: [], initialPeers: members, featureVersion };
}

/** What decides who the first members of a cluster are. */
export type FirstMember = Pick<
  MemberConfig,
  "name" | "initialCluster" | "initialClusterToken" | "initialAdvertisePeerUrls"
>;

/**
 * Writes down who a first member is whose cluster begins with data.
 * @param origin Says which data.
 * @throws StartError
 */
export async function writeOriginalIdentity(
  disk: Disk,
  folder: string,
  member: FirstMember,
  origin: Uint8Array,
): Promise<void> {
  await writeIdentity(disk, folder, createIdentity(member, origin));
}

function createIdentity(config: FirstMember, origin?: Uint8Array): StoredIdentity {
  const initialPeers = config.initialCluster.map(({ name, peerUrls }) => {
    return { id: memberIdOf(peerUrls, config.initialClusterToken), name, peerUrls, isLearner: false };
  });
  const own = initialPeers.find(({ name }) => name === config.name);
  if (own === undefined) {
    throw new StartError(`--initial-cluster does not name this member: --name is ${config.name}`);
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

/** What to do with a member whose data directory is not the one that the others know. */
export function emptiedError({ memberId }: Identity, config: MemberConfig, cause: Error): StartError {
  const id = memberId.toString(16);
  return new StartError(
    `this member, ${id}, took part in its cluster with another data directory (${cause.message}). It must not vote ` +
      "without what it acknowledged there. Put that directory back, or replace the member: " +
      `\`quorate member remove ${id}\`, ` +
      `\`quorate member add ${config.name} --peer-urls=${config.initialAdvertisePeerUrls.join()}\`, empty ` +
      `${config.dataDir} and start with --initial-cluster-state existing. ` +
      "Should the cluster never have worked yet, empty the data directories of all its members instead.",
    { cause },
  );
}

function readIdentity(disk: Disk, path: string): StoredIdentity {
  try {
    const parsed = readCheckedJson(disk, path) as IdentityFile;
    if (parsed.format !== 1 && parsed.format !== currentFormat) {
      throw new StartError(
        `failed to read ${path}: it was written by a newer version (format ${parsed.format}); ` +
          "start that version, or restore a snapshot into an empty data directory",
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
    throw new StartError(`${path} is damaged: ${(cause as Error).message}`, { cause });
  }
}

/** Whether `snapshot restore` created this member: its cluster ID then also depends on the snapshot. */
export function wasRestored(disk: Disk, folder: string): boolean {
  const { clusterId, initialMembers } = readIdentity(disk, join(folder, fileName));
  return initialMembers.length > 0 && clusterId !== clusterIdOf(initialMembers.map(({ id }) => id));
}

/** Durably raises the format of the data directory, so that older builds refuse it. Call it after {@link loadIdentity}. */
export async function upgradeDataDirFormat(disk: Disk, folder: string): Promise<void> {
  const path = join(folder, fileName);
  const content = readCheckedJson(disk, path) as IdentityFile;
  // An earlier start may have stopped between the rename and the fsync.
  if (content.format === currentFormat) await disk.syncDir(folder);
  else await writeCheckedJson(disk, folder, path, { ...content, format: currentFormat });
}

/** Durably raises the feature version of the data directory, so that builds without support for it refuse to start. */
export async function recordFeatureVersion(disk: Disk, folder: string, featureVersion: number): Promise<void> {
  const path = join(folder, fileName);
  const content = readCheckedJson(disk, path) as IdentityFile;
  if (featureVersion <= (content.featureVersion ?? initialFeatureVersion)) return;
  await writeCheckedJson(disk, folder, path, { ...content, featureVersion });
}

function writeIdentity(disk: Disk, folder: string, identity: StoredIdentity): Promise<void> {
  const content: IdentityFile = {
    format: currentFormat,
    featureVersion: identity.featureVersion,
    memberId: identity.memberId.toString(16),
    clusterId: identity.clusterId.toString(16),
    initialMembers: identity.initialMembers.map(({ id, peerUrls }) => ({ id: id.toString(16), peerUrls })),
    initialPeers: identity.initialPeers.map(toFilePeer),
  };
  return writeCheckedJson(disk, folder, join(folder, fileName), content);
}

/** A member of a new cluster: it says its name, and where clients find it, once it has started. */
export function toInitialMember({ id, peerUrls }: Pick<InitialPeer, "id" | "peerUrls">): Member {
  return { id, name: "", peerUrls, clientUrls: [], isLearner: false, directoryId: 0n };
}

function toFilePeer({ id, name, peerUrls, isLearner }: InitialPeer): IdentityFilePeer {
  return { id: id.toString(16), name, peerUrls, isLearner };
}

function fromFilePeer({ id, name = "", peerUrls, isLearner = false }: IdentityFilePeer): InitialPeer {
  return { id: BigInt(`0x${id}`), name, peerUrls, isLearner };
}
