// Connects automatic membership to real sockets, host names and tokens.

import { isLocalHost } from "../../lib/net/system-hosts.ts";
import { shellQuote } from "../../lib/text/shell-quote.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import type { MemberConfig } from "../config.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { areSameUrls, findPeerUrlProblem } from "../core/replica/membership/peer-urls.ts";
import type { Replica } from "../core/replica/replica.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import { StateError } from "../core/state/errors.ts";
import type { DialOptions } from "../peers/dial.ts";
import { fetchClusterAt, type RunningCluster } from "../peers/fetch-cluster.ts";
import { peerTimeouts } from "../peers/timeouts.ts";
import { parseEnrolledName, parseJoinToken, type TokenScope, verifyJoinToken } from "../pki/join-token.ts";
import { recordTokenUse } from "../pki/token-store.ts";
import { addressOf } from "../transport/call-context.ts";
import { shouldAdoptPeerUrls } from "./bootstrap/ignored-bootstrap-flags.ts";
import { type ClusterCore, type MemberContext, randomId, rejoinFileOf } from "./context.ts";
import { type Identity, type InitialPeer, otherPeerUrls, StartError } from "./datadir/identity.ts";
import type { MemberDirs } from "./env.ts";
import { Membership } from "./membership.ts";

const maxUpdateAttempts = 5;
/** How long a new member waits for its first message from the leader before it logs a warning. */
const firstContactMs = 15_000;

/** Undefined without managed certificates. */
type Pki = { readonly sharedJoinToken: string | undefined } | undefined;

/**
 * Members that share their CAs serve under one name, so clients could not tell two clusters among them apart. Call it
 * after the peer listener has opened: of two members that start together, at least one then finds the other, provided
 * that its name resolves. On Kubernetes it may not yet, so the record in kubernetes.ts decides there.
 *
 * @throws StartError
 */
export async function checkNoOtherCluster(
  { env, config }: MemberContext,
  { clusterId }: Identity,
  tls: DialOptions["tls"],
): Promise<void> {
  if (config.pki?.sharedCaDir === undefined) return;
  const options = { tls, clock: env.clock, timeoutMs: peerTimeouts(config.electionTimeoutMs).dialMs };
  const urls = otherPeerUrls(config);
  // A member that is down cannot serve, and makes this check itself when it starts.
  const clusters = await Promise.all(urls.map((url) => fetchClusterAt(url, options).catch(() => undefined)));
  const url = urls.find((_, index) => (clusters[index]?.clusterId ?? clusterId) !== clusterId);
  if (url === undefined) return;
  throw new StartError(
    `failed to start the member: ${url} is in --initial-cluster, but belongs to another cluster than the data in ` +
      `${config.dataDir}. Move the data of the cluster that was replaced aside; its members then join the other`,
  );
}

/** Returns a function that fetches the current member list for a new member. It also tries the URLs in `--join`. */
export function memberListFetcher(
  { join }: MemberConfig,
  { clusterId }: Identity,
  fetch: (peerUrls: readonly string[]) => Promise<RunningCluster | undefined>,
): (peers: readonly InitialPeer[]) => Promise<readonly InitialPeer[] | undefined> {
  let attempts = 0;
  return async (peers) => {
    const urls = [...new Set([...peers.flatMap(({ peerUrls }) => peerUrls), ...(join?.urls ?? [])])];
    // The first response wins, and an outdated URL may now belong to another cluster, so the URLs take turns.
    const first = attempts++ % urls.length;
    const cluster = await fetch([...urls.slice(first), ...urls.slice(0, first)]);
    return cluster?.clusterId === clusterId ? cluster.members : undefined;
  };
}

/** Returns a function that finds out why a new member could not work with the given peer URLs. */
export function peerUrlChecker(
  { strictReconfigCheck, peerTls }: MemberConfig,
  { machine }: Replica,
): (peerUrls: readonly string[]) => Promise<string | undefined> {
  const hasPeerTls = peerTls !== undefined;
  return async (peerUrls) =>
    strictReconfigCheck
      ? findPeerUrlProblem(peerUrls, { members: machine.members.list(), hasPeerTls, isLocalHost })
      : undefined;
}

export function openMembership(
  context: MemberContext,
  core: ClusterCore,
  { dir, walDir }: MemberDirs,
  clusterId: bigint,
  tokenScope: () => TokenScope,
  pki: Pki,
  tls: DialOptions["tls"],
): Membership {
  const { env, config, parts, onFailed } = context;
  const { clock } = env;
  const { replica } = core;
  const logger = context.logger.child("replica/membership");
  const dialOptions = { tls, clock, timeoutMs: peerTimeouts(config.electionTimeoutMs).dialMs };
  const isReachable = async (url: string): Promise<boolean> =>
    (await fetchClusterAt(url, dialOptions).catch(() => undefined))?.clusterId === clusterId;
  const membership = new Membership({
    config,
    core,
    dirs: { disk: env.disk, dir, walDir },
    clusterId,
    rejoinFile: rejoinFileOf(env, config),
    hasTls: config.clientTls !== undefined || config.peerTls !== undefined,
    verifyToken: (token) => {
      const result = verifyJoinToken(replica.machine.settings, token, tokenScope(), pki?.sharedJoinToken);
      return result.ok ? undefined : result.reason;
    },
    onTokenUsed: async ({ token = "", commonName, address = "", memberId }) => {
      const id = parseJoinToken(token)?.id;
      if (id === undefined) return undefined;
      const enrolled = parseEnrolledName(commonName);
      const result = await recordTokenUse(replica, id, {
        number: enrolled?.id === id ? enrolled.number : undefined,
        atMs: clock.wallMs(),
        address: addressOf(address),
        memberId: memberId.toString(16),
      });
      return typeof result === "string" ? `join token ${id} is ${result}` : undefined;
    },
    checkPeerUrls: peerUrlChecker(config, replica),
    isReachable: pki && isReachable,
    randomId,
    clock,
    logger,
    onFailed,
  });
  parts.add(() => membership.close());
  if (replica.machine.members.list().length > 0) return membership;
  const timer = clock.setTimer(firstContactMs, () => {
    if (replica.roleState.term > 0) return;
    logger.log(
      "warn",
      "no leader has contacted this new member; check that the other members can reach its peer URLs",
      {
        "peer-urls": config.initialAdvertisePeerUrls,
      },
    );
  });
  parts.add(() => timer.cancel());
  return membership;
}

/** @throws StartError if `--moved-members` would register other URLs for this member than it advertises. */
export function checkOwnMove(
  { movedMembers, initialAdvertisePeerUrls: advertised }: MemberConfig,
  ownId: bigint,
): void {
  const moved = movedMembers?.find(({ id }) => id === ownId)?.peerUrls;
  if (moved === undefined || areSameUrls(moved, advertised)) return;
  throw new StartError(
    `failed to apply --moved-members: it has ${moved.join()} for this member, which advertises ${advertised.join()}. ` +
      "Correct it or --initial-advertise-peer-urls; if the move is complete, remove it",
  );
}

/** @throws StartError if the member has peers, and they dial it at other URLs than the derived ones. */
export function checkDerivedPeerUrls(
  { hasDerivedPeerUrls, initialAdvertisePeerUrls: derived, listenClientUrls }: MemberConfig,
  { memberId, machine }: Replica,
): void {
  const registered = machine.members.get(memberId)?.peerUrls;
  if (!hasDerivedPeerUrls || registered === undefined || machine.members.list().length === 1) return;
  if (areSameUrls(registered, derived)) return;
  throw new StartError(
    `failed to derive the peer URL from the listen URLs: the other members of the cluster dial this one at ` +
      `${registered.join()}, not at ${derived.join()}. Set --listen-peer-urls=${registered.join()} and ` +
      `--advertise-client-urls=${listenClientUrls.join()}`,
  );
}

/** Registers the advertised peer URLs if `--moved-members` names this member, or if {@link shouldAdoptPeerUrls}. */
export async function adoptPeerUrls({ env, config, logger }: MemberContext, replica: Replica): Promise<void> {
  const { memberId: id, machine } = replica;
  const isMoved = config.movedMembers?.some((member) => member.id === id) === true;
  if (!isMoved && !shouldAdoptPeerUrls(config, machine.members.list())) return;
  const peerUrls = [...config.initialAdvertisePeerUrls].sort();
  // Moved members start together. Raft takes one change at a time, and a URL may still be registered for another member.
  for (let attempt = 1; !areSameUrls(machine.members.get(id)?.peerUrls ?? [], peerUrls); attempt++) {
    try {
      const { result } = await replica.changeMembership({ kind: "member-update", id, peerUrls }, systemUser);
      if (result.kind === "rejected") throw result.error;
      logger.log("info", "changed the peer URLs of this member", { "peer-urls": peerUrls });
    } catch (error) {
      const isTransient = error instanceof ReplicaError && !error.code.startsWith("stopped");
      if (!isMoved || !(isTransient || error instanceof StateError)) throw error;
      if (attempt === maxUpdateAttempts) {
        const remedy = `run: quorate member update ${id.toString(16)} --peer-urls=${shellQuote(peerUrls.join())}`;
        return logger.log("error", `failed to register the new peer URLs: ${error.message}; ${remedy}`);
      }
      await sleepUnref(env.clock, config.electionTimeoutMs);
    }
  }
}
