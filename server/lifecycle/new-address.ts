// Replaces a member with managed certificates that has restarted at a new address. It never takes that address under its
// old ID, because it may be a copy of a member that still votes. It keeps its data until a leader allows the replacement.

import { sleepUnref } from "../../lib/time/sleep.ts";
import { areSameUrls } from "../core/replica/membership/peer-urls.ts";
import { bytesForRejoin } from "../core/replica/membership/repair-handler.ts";
import { acceptedFeatureVersions } from "../core/state/feature-version.ts";
import type { DialOptions } from "../peers/dial.ts";
import type { PeerTransport } from "../peers/peer-transport.ts";
import { hasCopyMarker } from "./bootstrap/copy-marker.ts";
import { findRejoinRecord, forgetRegisteredUrls } from "./bootstrap/rejoin-file.ts";
import { RepairRequiredError } from "./bootstrap/repair.ts";
import type { ClusterCore, MemberContext } from "./context.ts";
import { rejoinFileOf } from "./context.ts";
import { type Identity, StartError } from "./datadir/identity.ts";
import { requestSetAside } from "./datadir/set-aside.ts";
import type { MemberDirs } from "./env.ts";
import { newMemberSender } from "./system-start.ts";

interface MoveOptions {
  readonly identity: Identity;
  readonly core: ClusterCore<PeerTransport> & { readonly hasLeader: Promise<void> };
  readonly dirs: MemberDirs;
  readonly tls: DialOptions["tls"];
}

const intervalMs = 1000;

/**
 * Resolves once a leader has reached this member, which shows that its registered URLs work.
 *
 * @throws RepairRequiredError once it may be replaced. Its next start sets the data aside and joins.
 */
export async function rejoinIfMoved(context: MemberContext, options: MoveOptions): Promise<void> {
  const { env, config, logger, parts } = context;
  const { core, dirs } = options;
  if (config.pki === undefined || config.movedMembers !== undefined) return;
  const over = new AbortController();
  void core.hasLeader.then(() => over.abort());
  parts.add(() => over.abort());
  const send = newMemberSender(context, dirs.dir, options.tls);
  const markers = { disk: env.disk, dir: dirs.dir, rejoinFile: rejoinFileOf(env, config) };
  let logged: string | undefined;
  while (!over.signal.aborted) {
    // Otherwise doctor would advise registering a copy's address whenever its original is down.
    if (hasMoved(context, options)) core.transport.declareCopy(hasCopyMarker(markers));
    await sleepUnref(env.clock, intervalMs, over.signal);
    if (over.signal.aborted || !hasMoved(context, options)) continue;
    // If its registered URLs still work, the leader probes this very process, which must not pass for its original.
    const unmark = core.replica.health.markLeaving();
    const reason = await findObstacle(context, options, send).catch((error: unknown) => {
      // An unreadable rejoin file must not stop a member whose registered URLs may work.
      if (error instanceof StartError) return error.message;
      throw error;
    });
    unmark();
    if (over.signal.aborted || (reason !== undefined && reason === logged)) continue;
    if (reason === undefined) {
      await forgetRegisteredUrls(env.disk, dirs.dir, rejoinFileOf(env, config));
      const isVoter = core.replica.machine.members.get(options.identity.memberId)?.isLearner === false;
      await requestSetAside({ disk: env.disk, ...dirs }, !isVoter);
      logger.log("warn", "this member has a new address; rejoining under a new ID");
      throw new RepairRequiredError("this member has a new address; restart it to rejoin under a new ID");
    }
    logged = reason;
    logger.log("warn", "waiting to rejoin the cluster at a new address", { reason });
  }
}

/** Whether this member has peers, and advertises other URLs than they dial. */
function hasMoved({ config }: MemberContext, { identity, core }: MoveOptions): boolean {
  const stored = core.replica.machine.members.list();
  const members = stored.length > 0 ? stored : identity.initialPeers;
  const own = members.find(({ id }) => id === identity.memberId);
  return members.length > 1 && own !== undefined && !areSameUrls(own.peerUrls, config.initialAdvertisePeerUrls);
}

/** Returns the reason why this member must not be replaced yet, if any. */
async function findObstacle(
  { env, config }: MemberContext,
  { identity, core, dirs: { dir } }: MoveOptions,
  send: ReturnType<typeof newMemberSender>,
): Promise<string | undefined> {
  const record = findRejoinRecord(env.disk, dir, rejoinFileOf(env, config));
  if (record === undefined) return "it has no rejoin file; run `quorate doctor` on another member";
  const neededBytes = bytesForRejoin(core.backend.sizeBytes().inUse);
  // It asks even without enough space, so that a copy is recognized while its original runs.
  const lack =
    env.disk.freeBytes(dir) < neededBytes ? `it needs ${neededBytes} bytes of free space in ${dir}` : undefined;
  const request = {
    kind: "join",
    isMoveCheck: true,
    memberId: identity.memberId,
    clusterId: identity.clusterId,
    peerUrls: config.initialAdvertisePeerUrls,
    maxFeatureVersion: acceptedFeatureVersions(config).max,
    token: undefined,
    credential: record.credential,
  } as const;
  const urls = new Set(record.peerUrls);
  const reasons: string[] = [];
  for (const url of urls) {
    const response = await send(url, request).catch(
      (error: Error) => ({ kind: "wait", reason: error.message }) as const,
    );
    if (response.kind === "granted") return lack;
    if (response.kind === "redirect") for (const leaderUrl of response.peerUrls) urls.add(leaderUrl);
    else reasons.push(`${url}: ${"reason" in response ? response.reason : "it does not replace moved members"}`);
  }
  return reasons.join("; ");
}
