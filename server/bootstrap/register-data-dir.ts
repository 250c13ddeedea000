// What comes before a member takes part: its data directory has an id of its own, the others have written it down, and
// until then raft hears of nobody. What it is good for: peers/peer-verifier.ts.
import { join } from "node:path";
import { type Identity, type InitialPeer, StartError } from "../datadir/identity.ts";
import { hasUsualLog } from "../datadir/wal-dir.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import { KnownDirectories } from "../peers/known-directories.ts";
import { Gatekeeper, type GatekeeperOptions } from "../peers/peer-verifier.ts";
import type { ConfState } from "../raft/types.ts";
import type { Transport } from "../replica/transport.ts";

/** How long a member waits before it says for whom, and how often it says so then. */
const patienceMs = { first: 3000, later: 60_000 } as const;
/** How often a member that joins asks who belongs to the cluster, while it waits. */
const askAgainMs = 5000;

/**
 * Reads whom this data directory knows, or begins to remember. To be called before the log is opened: a directory that
 * has one in the usual place and remembers nobody was made by an older version.
 * @throws StartError
 */
export async function openDirectories(disk: Disk, folder: string, drawId: () => bigint): Promise<KnownDirectories> {
  const isIntroduced = hasUsualLog(disk, folder);
  try {
    return await KnownDirectories.open(disk, folder, { drawId, isIntroduced });
  } catch (cause) {
    throw new StartError(`${join(folder, "directories.json")} cannot be used: ${(cause as Error).message}`, { cause });
  }
}

export function createGatekeeper(
  { memberId, initialPeers }: Identity,
  confState: ConfState,
  parts: Omit<GatekeeperOptions, "memberId" | "otherVoters">,
): Gatekeeper {
  // One that joins has no membership of its own yet, and goes by what it was told.
  const told = initialPeers.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  const voters = confState.voters.length > 0 ? confState.voters : told;
  const otherVoters = voters.filter((id) => id !== memberId);
  return new Gatekeeper({ ...parts, memberId, otherVoters });
}

export interface IntroductionOptions {
  readonly identity: Identity;
  readonly gatekeeper: Gatekeeper;
  readonly transport: Pick<Transport, "setPeers">;
  /** Asks these members who belongs to the cluster now; undefined when none answers. */
  readonly askMembers: (peers: readonly InitialPeer[]) => Promise<readonly InitialPeer[] | undefined>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Waits until this member may take part, and says for whom it waits.
 * @throws EmptiedError
 */
export async function untilIntroduced(options: IntroductionOptions): Promise<void> {
  const { identity, gatekeeper, transport, askMembers, clock, logger } = options;
  let others = identity.initialPeers.filter(({ id }) => id !== identity.memberId);
  if (gatekeeper.missing.length > 0) transport.setPeers(others);
  let timer: Timer;
  const remind = (): void => {
    const missing = others.filter(({ id }) => gatekeeper.missing.includes(id));
    logger.log("warn", "a member that starts for the first time must be known to a majority of the others; waiting", {
      for: missing.map(({ name, peerUrls }) => `${name} at ${peerUrls.join(" or ")}`),
    });
    timer = clock.setTimer(patienceMs.later, remind);
  };
  timer = clock.setTimer(patienceMs.first, remind);

  // Those that a joining member waits for may be removed meanwhile, and others added: it goes by who belongs to the cluster
  // now, as it would if it were started now.
  let asking: Timer | undefined;
  let isOver = false;
  const askAgain = async (): Promise<void> => {
    const members = await askMembers(others);
    if (isOver) return;
    asking = clock.setTimer(askAgainMs, () => void askAgain());
    const now = members?.filter(({ id }) => id !== identity.memberId) ?? [];
    const voters = now.filter(({ isLearner }) => !isLearner);
    if (voters.length === 0) return;
    others = now;
    transport.setPeers(others);
    gatekeeper.setOtherVoters(voters.map(({ id }) => id));
  };
  if (identity.initialMembers.length === 0) asking = clock.setTimer(askAgainMs, () => void askAgain());
  try {
    await gatekeeper.introduced;
  } finally {
    isOver = true;
    timer.cancel();
    asking?.cancel();
  }
}
