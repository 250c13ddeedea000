// A founding member that has lost both its data and its rejoin file, as a recreated container does, has one sign left
// that its cluster exists: the other members keep dialing its peer URL.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import type { MemberConfig } from "../../config.ts";
import { areLoopback, isValidPeerUrl } from "../../core/replica/membership/peer-urls.ts";
import { dataFiles } from "../../lib/data-files.ts";
import type { Hello } from "../../peers/hello.ts";
import { peerTimeouts } from "../../peers/timeouts.ts";
import { StartError } from "../datadir/identity.ts";
import type { RejoinRecord } from "./rejoin-file.ts";

/** What a member without data knows about the cluster that it belonged to. */
export interface FormerCluster
  extends Pick<RejoinRecord, "clusterId" | "peerUrls">,
    Partial<Pick<RejoinRecord, "memberId" | "credential" | "own">> {
  /** How to leave that cluster instead of rejoining it. */
  readonly remedy: string;
}

type FounderConfig = Pick<MemberConfig, "join" | "initialCluster" | "initialClusterState" | "initialAdvertisePeerUrls">;

export interface FormerClusterOptions {
  readonly config: Pick<MemberConfig, "initialAdvertisePeerUrls" | "electionTimeoutMs">;
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  /** Reports the handshakes on the peer URLs, until the returned function is called. */
  readonly listen: (onHello: (hello: Hello) => void) => Promise<() => Promise<void>>;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly signal: AbortSignal;
}

/** Covers a whole cycle of a peer's reconnection attempts: its dial timeout and its longest backoff. */
export const redialCycleMs = (electionTimeoutMs: number): number => peerTimeouts(electionTimeoutMs).dialMs + 1000;
const maxPeerUrls = 32;
const fileName = dataFiles.formerCluster.name;

/** Whether these flags make a member with an empty data directory found a cluster without consulting another member. */
export const bootstrapsSingleMember = ({ join, initialClusterState, initialCluster }: FounderConfig): boolean =>
  join === undefined && initialClusterState === "new" && initialCluster.length === 1;

/** Whether the member must listen for former peers before it founds a cluster. One on localhost starts at once. */
export const mayHaveFormerPeers = (config: FounderConfig): boolean =>
  bootstrapsSingleMember(config) && !areLoopback(config.initialAdvertisePeerUrls);

/**
 * Returns what {@link listenForFormerPeers} has found, if anything.
 *
 * @throws StartError
 */
export function readFormerCluster(disk: Disk, dir: string): FormerCluster | undefined {
  if (!disk.list(dir).includes(fileName)) return undefined;
  const path = join(dir, fileName);
  const remedy = `stop the other members or remove this one from their cluster, and delete ${path}`;
  try {
    return { ...(readCheckedJson(disk, path) as FormerCluster), remedy };
  } catch (cause) {
    const message = `failed to read ${path}: ${(cause as Error).message}; delete it and start with --join`;
    throw new StartError(message, { cause });
  }
}

/**
 * Resolves to whether the members of a cluster dial this one. They are stored in the data directory, because they stop
 * dialing in the middle of the rejoin, when the former member is removed.
 */
export async function listenForFormerPeers(options: FormerClusterOptions): Promise<boolean> {
  const { config, disk, dir, clock, logger, signal } = options;
  const waitMs = redialCycleMs(config.electionTimeoutMs);
  logger.log("info", "listening for members of an existing cluster before founding one", { "wait-ms": waitMs });
  let clusterId: bigint | undefined;
  const peerUrls = new Set<string>();
  const close = await options.listen((hello) => {
    if (hello.purpose === "members") return;
    for (const url of hello.peerUrls) {
      if (!isValidPeerUrl(url) || config.initialAdvertisePeerUrls.includes(url)) continue;
      clusterId ??= hello.clusterId;
      if (hello.clusterId === clusterId && peerUrls.size < maxPeerUrls) peerUrls.add(url);
    }
  });
  await sleepUnref(clock, waitMs, signal);
  await close();
  signal.throwIfAborted();
  if (clusterId === undefined) return false;
  const found = { clusterId: clusterId.toString(16), peerUrls: [...peerUrls] };
  await writeCheckedJson(disk, dir, join(dir, fileName), found);
  logger.log("warn", "members of an existing cluster are dialing this one; rejoining instead of founding a cluster", {
    "cluster-id": found.clusterId,
    "peer-urls": found.peerUrls,
  });
  return true;
}
