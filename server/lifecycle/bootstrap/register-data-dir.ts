// Before a new member takes part in Raft, a majority of the other voters must record its data directory ID. Until then,
// Raft receives no messages. peers/peer-verifier.ts explains why.
import { join } from "node:path";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { ConfState } from "../../core/raft/types.ts";
import type { Transport } from "../../core/replica/transport.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { KnownDirectories } from "../../peers/known-directories.ts";
import { PeerVerifier, type PeerVerifierOptions } from "../../peers/peer-verifier.ts";
import { type Identity, type InitialPeer, StartError } from "../datadir/identity.ts";

/** Delay before the first warning about missing members, and the interval between later ones. */
const reminderMs = { first: 3000, later: 60_000 } as const;
/** How often a joining member refreshes the member list while it waits. */
const refreshMs = 5000;

/**
 * Opens `directories.json`, creating it if necessary.
 *
 * @throws StartError
 */
export async function openDirectories(disk: Disk, dir: string, randomId: () => bigint): Promise<KnownDirectories> {
  try {
    return await KnownDirectories.open(disk, dir, randomId);
  } catch (cause) {
    const path = join(dir, dataFiles.directories.name);
    throw new StartError(`failed to open ${path}: ${(cause as Error).message}`, { cause });
  }
}

export function createPeerVerifier(
  { memberId, initialPeers }: Identity,
  confState: ConfState,
  parts: Omit<PeerVerifierOptions, "memberId" | "otherVoters">,
): PeerVerifier {
  // A joining member has no Raft configuration yet, so it uses the member list that it fetched.
  const listed = initialPeers.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  const voters = confState.voters.length > 0 ? confState.voters : listed;
  const otherVoters = voters.filter((id) => id !== memberId);
  return new PeerVerifier({ ...parts, memberId, otherVoters });
}

export interface RegistrationOptions {
  readonly identity: Identity;
  readonly peerVerifier: PeerVerifier;
  readonly transport: Pick<Transport, "setPeers">;
  /** Fetches the current member list from one of `peers`. Resolves to undefined if none responds. */
  readonly fetchMembers: (peers: readonly InitialPeer[]) => Promise<readonly InitialPeer[] | undefined>;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/**
 * Resolves once this member may take part in Raft. Periodically logs which members it is waiting for.
 *
 * @returns The other members, as last fetched.
 * @throws DataDirMismatchError
 */
export async function waitForRegistration(options: RegistrationOptions): Promise<readonly InitialPeer[]> {
  const { identity, peerVerifier, transport, fetchMembers, clock, logger } = options;
  let others = identity.initialPeers.filter(({ id }) => id !== identity.memberId);
  if (peerVerifier.missing.length > 0) transport.setPeers(others);
  let timer: Timer;
  const remind = (): void => {
    const missing = others.filter(({ id }) => peerVerifier.missing.includes(id));
    logger.log("warn", "waiting for a majority of the other members to register this new member's data directory", {
      for: missing.map(({ name, peerUrls }) => `${name} at ${peerUrls.join(" or ")}`),
    });
    timer = clock.setTimer(reminderMs.later, remind);
  };
  timer = clock.setTimer(reminderMs.first, remind);

  // Members may be removed or added while a joining member waits. Use the current member list, as a fresh start would.
  let refreshTimer: Timer | undefined;
  let isOver = false;
  const refresh = async (): Promise<void> => {
    const members = await fetchMembers(others);
    if (isOver) return;
    refreshTimer = clock.setTimer(refreshMs, () => void refresh());
    const now = members?.filter(({ id }) => id !== identity.memberId) ?? [];
    const voters = now.filter(({ isLearner }) => !isLearner);
    if (voters.length === 0) return;
    others = now;
    transport.setPeers(others);
    peerVerifier.setOtherVoters(voters.map(({ id }) => id));
  };
  if (identity.initialMembers.length === 0) refreshTimer = clock.setTimer(refreshMs, () => void refresh());
  try {
    await peerVerifier.registered;
    return others;
  } finally {
    isOver = true;
    timer.cancel();
    refreshTimer?.cancel();
  }
}
