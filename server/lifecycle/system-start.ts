// Connects the start of a member to real sockets, certificates and host names.

import { isLocalHost } from "../../lib/net/system-hosts.ts";
import type { MemberConfig } from "../config.ts";
import type { NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import { areLoopback, areRemote, isValidPeerUrl, reachableFlags } from "../core/replica/membership/peer-urls.ts";
import type { DialOptions } from "../peers/dial.ts";
import { fetchCluster } from "../peers/fetch-cluster.ts";
import { sendNewMemberRequest } from "../peers/join-exchange.ts";
import { type NewMemberListenerOptions, PeerListener } from "../peers/peer-listener.ts";
import { peerTimeouts } from "../peers/timeouts.ts";
import type { ManagedPki } from "../pki/managed-pki.ts";
import type { TlsContext } from "../transport/tls/tls-context.ts";
import { withCopyMarker } from "./bootstrap/copy-marker.ts";
import { bootstrapsSingleMember, listenForFormerPeers } from "./bootstrap/former-cluster.ts";
import { findEarlierBackups } from "./bootstrap/initial-snapshot.ts";
import { type MemberContext, randomId, rejoinFileOf } from "./context.ts";
import { type Identity, StartError } from "./datadir/identity.ts";
import type { MemberDirs } from "./env.ts";
import { findClusterRecord, preventEmptyCluster } from "./kubernetes.ts";
import { fetchCaKeysAfterJoin, openManagedPki, recordTlsRequired } from "./managed-pki.ts";
import { carryOutStart, type StartNetwork } from "./start.ts";
import { memberListFetcher } from "./system-membership.ts";

export interface PeerTls {
  /** Returns the current TLS options for dialing a peer. Undefined without peer TLS, like `listenerTls`. */
  readonly dialTls: DialOptions["tls"];
  readonly listenerTls: TlsContext | undefined;
  readonly hasCrl: boolean;
}

/** Who the member is, and how it proves that to its peers. */
export interface MemberCredentials extends PeerTls {
  readonly identity: Identity;
  /** Undefined unless the member manages its certificates. */
  readonly pki: ManagedPki | undefined;
  /** Asks the peers for the current member list. */
  readonly fetchMembers: ReturnType<typeof memberListFetcher>;
}

export interface StartHooks {
  /** Loads the peer certificates. Managed ones exist by then. */
  readonly openPeerTls: () => Promise<PeerTls>;
  /** Tells probes why the member waits. It is closed when the wait is over. */
  readonly openStatus: () => { report(reason: string): Promise<void>; close(): Promise<void> };
}

const maxConnections = 64;

/** See {@link carryOutStart}. */
export async function startOverNetwork(
  context: MemberContext,
  { dir, walDir }: MemberDirs,
  hooks: StartHooks,
): Promise<MemberCredentials> {
  const { env, config, logger, parts } = context;
  const stopped = new AbortController();
  const options = {
    config: bootstrapConfigOf(config),
    disk: env.disk,
    dir,
    walDir,
    rejoinFile: rejoinFileOf(env, config),
    hasStore: () => env.hasStore?.(dir),
    checkStore: () => env.checkStore?.(dir),
    randomId,
    clock: env.clock,
    logger,
    signal: stopped.signal,
  };
  const { identity, network } = await carryOutStart(options, async () => {
    const pki = await openManagedPki(context, dir);
    const tls = await hooks.openPeerTls();
    const status = hooks.openStatus();
    // The wait must end before the ports and certificates that it uses are closed.
    parts.add(() => stopped.abort());
    const onWait = (reason: string): Promise<void> => status.report(reason);
    return { ...networkOf(context, dir, { ...tls, pki }, stopped.signal), onWait, pki, tls, status };
  });
  const { pki, tls, status } = network;
  await status.close();
  if (pki !== undefined) await recordTlsRequired(context, dir);
  // A member joins with a client-only certificate. Load the full one that it has now issued for its listener.
  if (pki !== undefined && (await fetchCaKeysAfterJoin(pki, identity))) await tls.listenerTls?.reload();
  return { ...tls, identity, pki, fetchMembers: memberListFetcher(config, identity, network.fetchCluster) };
}

function networkOf(
  context: MemberContext,
  dir: string,
  { dialTls: tls, listenerTls, pki }: PeerTls & Pick<MemberCredentials, "pki">,
  signal: AbortSignal,
): Omit<StartNetwork, "onWait"> {
  const { env, config, logger, metrics, parts } = context;
  const { clock, disk } = env;
  const timeouts = peerTimeouts(config.electionTimeoutMs);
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
  const stillStarting: NewMemberResponse = { kind: "wait", reason: "it is starting" };
  const fetchLogger = logger.child("peers/fetch-cluster");
  return {
    sharedToken: pki?.sharedJoinToken,
    send: newMemberSender(context, dir, tls),
    fetchCluster: (urls) => fetchCluster(urls, { tls, clock, logger: fetchLogger, timeoutMs: timeouts.dialMs }),
    // This also finds a port that is in use before the cluster has added the member.
    listen: (respond) => listen({ onNewMember: async (request) => respond(request) }),
    // No former peer can verify new CAs. Before `init` creates them, it looks for such peers in its own way.
    listenForFormerPeers: async () =>
      pki?.hasNewCas !== true &&
      listenForFormerPeers({
        config,
        disk,
        dir,
        clock,
        logger: logger.child("bootstrap/join"),
        signal,
        listen: (onHello) => listen({ onHello, onNewMember: async () => stillStarting }),
      }),
    findBootstrapObstacle: async () =>
      (await findClusterRecord(config.statefulSet)) ??
      (mayHaveOnlyBackups(config) ? findEarlierBackups(config, signal) : undefined),
    beforeFirstStart: async () => {
      await checkOwnPeerUrls(config);
      // If the restore fails and its flag is removed, no empty cluster may take its place.
      if (config.initialSnapshot !== undefined) await preventEmptyCluster(context);
    },
  };
}

/** Returns the function with which a member asks to join, to be repaired or to move. */
export function newMemberSender({ env, config, logger }: MemberContext, dir: string, tls: DialOptions["tls"]) {
  const { clock, disk } = env;
  const timeoutMs = peerTimeouts(config.electionTimeoutMs).requestMs;
  const options = { disk, dir, rejoinFile: rejoinFileOf(env, config), logger: logger.child("bootstrap/copy-marker") };
  return withCopyMarker(options, (url, request) => sendNewMemberRequest(url, request, { tls, clock, timeoutMs }));
}

/**
 * Returns the flags from which a new member derives its IDs. A single member with shared CAs gets random ones, so that
 * `checkNoOtherCluster` can tell its cluster from an earlier one that was founded with the same flags.
 */
function bootstrapConfigOf(config: MemberConfig): MemberConfig {
  if (config.pki?.sharedCaDir === undefined || !bootstrapsSingleMember(config)) return config;
  return { ...config, initialClusterToken: randomId().toString(16) };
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

/**
 * Whether backups may be the only sign of an earlier cluster. Members that share their CAs run in containers, and have no rejoin
 * file that outlives their volumes. A single member without managed certificates has neither peers nor a PKI directory.
 */
const mayHaveOnlyBackups = ({ pki, backup, initialCluster }: MemberContext["config"]): boolean =>
  pki === undefined ? backup?.isLocal === true && initialCluster.length === 1 : pki.sharedCaDir !== undefined;
