// Reads the inputs of `planStart`. It writes nothing, because the data may be half moved, or another member's.
import { existsSync } from "node:fs";
import type { MemberConfig } from "../config.ts";
import { isCorruption } from "../core/replica/maintenance/corruption-handler.ts";
import { type DataFile, dataFiles } from "../lib/data-files.ts";
import { hasDirectoryId } from "../peers/known-directories.ts";
import { endpointsFileOf } from "../pki/pki-paths.ts";
import { parseListenUrl } from "../transport/listen-url.ts";
import { mayHaveFormerPeers } from "./bootstrap/former-cluster.ts";
import type { JoinConfig } from "./bootstrap/join.ts";
import { openDirectories } from "./bootstrap/register-data-dir.ts";
import { mayExist, type RejoinFile } from "./bootstrap/rejoin-file.ts";
import { hasBeenComplete, MissingDataError, StartError } from "./datadir/identity.ts";
import { type Damage, readDamage } from "./datadir/quarantine.ts";
import { type DataDirs, isSettingAside } from "./datadir/set-aside.ts";
import { checkWalDir, defaultWalDir } from "./datadir/wal-dir.ts";
import type { StartFiles, StartFlags } from "./start-plan.ts";

export type StartConfig = JoinConfig &
  Pick<MemberConfig, "forceNewCluster" | "pki" | "listenClientUrls" | "listenClientHttpUrls" | "listenPeerUrls">;

export interface StartInputs extends DataDirs {
  readonly config: StartConfig;
  readonly rejoinFile: RejoinFile | undefined;
  /** Returns undefined if the store is not on the disk. It then lasts as long as the identity. */
  readonly hasStore: () => boolean | undefined;
  readonly randomId: () => bigint;
}

/** Adds the details that messages need. */
export interface FoundFiles extends StartFiles {
  /** Set if the WAL is lost or suspect. */
  readonly walError?: StartError;
  readonly recordedDamage: Damage | undefined;
}

export async function readStartFiles(inputs: StartInputs): Promise<FoundFiles> {
  const { disk, dir, config, rejoinFile } = inputs;
  const names = disk.list(dir);
  const has = ({ name }: DataFile): boolean => names.includes(name);
  const recordedDamage = readDamage(disk, dir);
  const reason = recordedDamage === undefined ? "other" : "damage";
  return {
    hasIdentity: has(dataFiles.identity),
    hasStore: inputs.hasStore() ?? has(dataFiles.identity),
    hasDirectoryId: has(dataFiles.directories),
    ...(await inspectWal(inputs)),
    quarantine: has(dataFiles.quarantine) ? reason : "none",
    recordedDamage,
    isSettingAside: isSettingAside(disk, dir),
    hasSetAside: has(dataFiles.setAside),
    hasLocalRejoinFile: has(dataFiles.rejoin),
    hasRejoinFile: rejoinFile !== undefined && mayExist(rejoinFile),
    hasFormerCluster: has(dataFiles.formerCluster),
    hasForceFile: has(dataFiles.forceRequest),
    requiresTls: has(dataFiles.requiresTls),
    hasUsedPki: config.pki !== undefined && existsSync(endpointsFileOf(config.pki.dir)),
  };
}

async function inspectWal({ disk, dir, walDir, randomId }: StartInputs): Promise<Pick<FoundFiles, "wal" | "walError">> {
  try {
    const directories = hasDirectoryId(disk, dir) ? await openDirectories(disk, dir, randomId) : undefined;
    checkWalDir(disk, dir, walDir ?? defaultWalDir(dir), directories);
    if (directories === undefined && hasBeenComplete(disk, dir))
      throw new MissingDataError(`${dataFiles.directories.name} and the WAL are missing from ${dir}`);
    return { wal: "usable" };
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    const wal = error instanceof MissingDataError ? "lost" : "suspect";
    return isCorruption(error.cause) ? { wal: "unreadable" } : { wal, walError: error };
  }
}

export function startFlagsOf(config: StartConfig): StartFlags {
  return {
    hasJoin: config.join !== undefined,
    position: positionOf(config),
    clusterState: config.initialClusterState,
    hasSnapshot: config.initialSnapshot !== undefined,
    isForced: config.forceNewCluster,
    mayHaveFormerPeers: mayHaveFormerPeers(config),
    tls: tlsOf(config),
  };
}

function positionOf({ name, initialCluster }: StartConfig): StartFlags["position"] {
  if (initialCluster.length <= 1) return "alone";
  const index = initialCluster.findIndex((member) => member.name === name);
  if (index < 0) return "unlisted";
  return index === 0 ? "first" : "later";
}

function tlsOf({ pki, listenClientUrls, listenClientHttpUrls, listenPeerUrls }: StartConfig): StartFlags["tls"] {
  if (pki !== undefined) return pki.isInit ? "init" : "managed";
  const urls = [...listenClientUrls, ...listenClientHttpUrls, ...listenPeerUrls];
  return urls.every((url) => parseListenUrl(url).isTls) ? "unmanaged" : "plaintext";
}
