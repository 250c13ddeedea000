// Connects joining and automatic membership to real sockets, host names and tokens.

import { randomBytes } from "node:crypto";
import type { MemberConfig } from "../config.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import {
  areLoopback,
  areRemote,
  areSameUrls,
  findPeerUrlProblem,
  isValidPeerUrl,
  reachableFlags,
} from "../core/replica/membership/peer-urls.ts";
import type { Replica } from "../core/replica/replica.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import { StateError } from "../core/state/errors.ts";
import { shellQuote } from "../lib/shell-quote.ts";
import { sleep } from "../lib/sleep.ts";
import { isLocalHost } from "../lib/system/system-hosts.ts";
import { withCopyMarker } from "../lifecycle/bootstrap/copy-marker.ts";
import { hasForceFile } from "../lifecycle/bootstrap/force-new-cluster.ts";
import {
  bootstrapsSingleMember,
  type FormerClusterOptions,
  findFormerCluster,
} from "../lifecycle/bootstrap/former-cluster.ts";
import { shouldAdoptPeerUrls } from "../lifecycle/bootstrap/ignored-bootstrap-flags.ts";
import { findEarlierBackups, RestoreRequired } from "../lifecycle/bootstrap/initial-snapshot.ts";
import { type JoinOptions, joinIfNeeded } from "../lifecycle/bootstrap/join.ts";
import type { RejoinFile } from "../lifecycle/bootstrap/rejoin-file.ts";
import { repairIfNeeded } from "../lifecycle/bootstrap/repair.ts";
import {
  type Identity,
  type InitialPeer,
  type JoinedCluster,
  otherPeerUrls,
  StartError,
} from "../lifecycle/datadir/identity.ts";
import type { DialOptions } from "../peers/dial.ts";
import { fetchCluster, fetchClusterAt, type RunningCluster } from "../peers/fetch-cluster.ts";
import { sendNewMemberRequest } from "../peers/join-exchange.ts";
import { type NewMemberListenerOptions, PeerListener } from "../peers/peer-listener.ts";
import { peerTimeouts } from "../peers/timeouts.ts";
import { parseEnrolledName, parseJoinToken, type TokenScope, verifyJoinToken } from "../pki/join-token.ts";
import { recordTokenUse } from "../pki/token-store.ts";
import { addressOf } from "../transport/call-context.ts";
import type { TlsContext } from "../transport/tls/tls-context.ts";
import type { MemberContext } from "./context.ts";
import type { MemberCore } from "./core.ts";
import type { Env, MemberDirs } from "./env.ts";
import { findClusterRecord, preventEmptyCluster } from "./kubernetes.ts";
import { Membership } from "./membership.ts";

const maxConnections = 64;
const maxUpdateAttempts = 5;
/** How long a new member waits for its first message from the leader before it logs a warning. */
const firstContactMs = 15_000;

export const randomId = (): bigint => randomBytes(8).readBigUInt64BE();

export function rejoinFileOf(
  { disk }: Pick<Env, "disk">,
  { rejoinFile, defaultRejoinFile }: MemberConfig,
): RejoinFile | undefined {
  const path = rejoinFile ?? defaultRejoinFile;
  return path === undefined ? undefined : { disk, path, isDefault: rejoinFile === undefined };
}

/** Returns the function with which a member asks to join, to be repaired or to move. */
export function newMemberSender({ env, config, logger }: MemberContext, dir: string, tls: DialOptions["tls"]) {
  const { clock, disk } = env;
  const timeoutMs = peerTimeouts(config.electionTimeoutMs).requestMs;
  const options = { disk, dir, rejoinFile: rejoinFileOf(env, config), logger: logger.child("bootstrap/copy-marker") };
  return withCopyMarker(options, (url, request) => sendNewMemberRequest(url, request, { tls, clock, timeoutMs }));
}

/** Undefined without managed certificates. */
type Pki = { readonly hasNewCas: boolean; readonly sharedJoinToken: string | undefined } | undefined;

interface JoinParts extends Pick<JoinOptions, "onWait"> {
  readonly dialTls: DialOptions["tls"];
  readonly listenerTls: TlsContext | undefined;
  readonly pki: Pki;
}

/**
 * See {@link joinIfNeeded}.
 *
 * @throws RestoreRequired
 */
export async function joinOverNetwork(
  context: MemberContext,
  dir: string,
  { dialTls: tls, listenerTls, pki, onWait }: JoinParts,
): Promise<JoinedCluster | undefined> {
  const { env, config, logger, metrics, parts } = context;
  const { clock, disk } = env;
  await checkOwnPeerUrls(config);
  // If the restore fails and its flag is removed, no empty cluster may take its place.
  if (config.initialSnapshot !== undefined) await preventEmptyCluster(context);
  const timeouts = peerTimeouts(config.electionTimeoutMs);
  const stopped = new AbortController();
  parts.add(() => stopped.abort());
  const listen = async (handlers: Pick<NewMemberListenerOptions, "onNewMember" | "onHello">) => {
    const listener = new PeerListener({
      tls: listenerTls,
      ...handlers,
      reusePort: config.reusePort,
      checksAddresses: config.verifyPeerAddresses,
      maxConnections,
      timeouts,
      clock,
      metrics,
      logger: logger.child("peers/peer-listener"),
    });
    parts.add(() => listener.close());
    for (const url of config.listenPeerUrls) await listener.listen(url);
    return () => listener.close();
  };
  const { signal } = stopped;
  const joinLogger = logger.child("bootstrap/join");
  const stillStarting: NewMemberResponse = { kind: "wait", reason: "it is starting" };
  const listenForHellos: FormerClusterOptions["listen"] = (onHello) =>
    listen({ onHello, onNewMember: async () => stillStarting });
  const token = config.join?.token ?? pki?.sharedJoinToken;
  const joined = await joinIfNeeded({
    config: { ...config, ...(config.join && { join: { ...config.join, token } }) },
    disk,
    dir,
    clock,
    logger: joinLogger,
    signal,
    rejoinFile: rejoinFileOf(env, config),
    send: newMemberSender(context, dir, tls),
    fetchMembers: async (urls) =>
      (await fetchCluster(urls, { tls, clock, logger, timeoutMs: timeouts.dialMs }))?.members,
    // Before `init` creates the CAs, it listens for former peers itself.
    findFormerCluster: async () =>
      pki?.hasNewCas
        ? undefined
        : findFormerCluster({ config, disk, dir, clock, logger: joinLogger, signal, listen: listenForHellos }),
    // Members that share their CAs run in containers, and have no rejoin file that outlives their volumes.
    findBootstrapObstacle: async () =>
      (await findClusterRecord(config.statefulSet)) ??
      (config.pki?.sharedCaDir === undefined ? undefined : findEarlierBackups(config, signal)),
    // This also finds a port that is in use before the cluster has added the member.
    listen: (respond) => listen({ onNewMember: async (request) => respond(request) }),
    onWait,
    randomId,
  });
  if (joined === undefined && config.initialSnapshot !== undefined) throw new RestoreRequired(config.initialSnapshot);
  return joined;
}

/** See {@link repairIfNeeded}. An operator who forces a new cluster has chosen this member's data, so it stays in place. */
export async function repairOverNetwork(
  context: MemberContext,
  { dir, walDir }: MemberDirs,
  tls: DialOptions["tls"],
  onWait: JoinOptions["onWait"],
): Promise<void> {
  const { env, config, logger, parts } = context;
  const { clock, disk } = env;
  if (config.forceNewCluster || hasForceFile(disk, dir)) return;
  const stopped = new AbortController();
  parts.add(() => stopped.abort());
  await repairIfNeeded({
    config,
    disk,
    dir,
    walDir,
    send: newMemberSender(context, dir, tls),
    checkStore: () => env.checkStore?.(dir),
    checkStoreExists: () => env.checkStoreExists?.(dir),
    onWait,
    randomId,
    clock,
    logger: logger.child("bootstrap/repair"),
    signal: stopped.signal,
  });
}

/**
 * Returns the flags from which a new member derives its IDs. A single member with shared CAs gets random ones, so that
 * {@link checkNoOtherCluster} can tell its cluster from an earlier one that was founded with the same flags.
 */
export function bootstrapConfigOf(config: MemberConfig): MemberConfig {
  if (config.pki?.sharedCaDir === undefined || !bootstrapsSingleMember(config)) return config;
  return { ...config, initialClusterToken: randomId().toString(16) };
}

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

/** @throws StartError if the members in `--join` could not dial this one. */
async function checkOwnPeerUrls(config: MemberConfig): Promise<void> {
  const { join, initialAdvertisePeerUrls: advertised, listenPeerUrls, peerTls } = config;
  if (join === undefined) return;
  const fail = (cause: string): StartError => {
    const flags = reachableFlags(peerTls === undefined ? "http" : "https");
    return new StartError(`failed to join the cluster: ${cause}; start this member with ${flags}`);
  };
  if (!advertised.every(isValidPeerUrl)) throw fail(`${advertised.join()} is not an http or https URL with a port`);
  if (areLoopback(advertised) && (await areRemote(join.urls, isLocalHost)))
    throw fail(`this member advertises ${advertised.join()}, which ${join.urls.join()} cannot reach`);
  // A loopback listener may be behind a proxy, but the default URL almost surely means that the flag is missing.
  if (listenPeerUrls.join() === "http://localhost:2380" && !areLoopback(advertised))
    throw fail(`this member advertises ${advertised.join()}, but listens only on ${listenPeerUrls.join()}`);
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
  core: MemberCore,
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
      await sleep(env.clock, config.electionTimeoutMs);
    }
  }
}
