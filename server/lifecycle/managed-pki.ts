// Connects pki/managed-pki.ts to a member: its configuration, data directory and rejoin file.
import { join } from "node:path";
import { type Disk, isNoSpaceError } from "../../lib/files/disk.ts";
import { MemberTable } from "../core/state/cluster/member-table.ts";
import { BufferedBackend } from "../core/storage/buffered-backend.ts";
import { dataFiles } from "../lib/data-files.ts";
import { hasDirectoryId, knownMemberIds } from "../peers/known-directories.ts";
import { ManagedPki } from "../pki/managed-pki.ts";
import { PkiSetupError } from "../pki/start-policy.ts";
import { mayHaveFormerPeers, redialCycleMs } from "./bootstrap/former-cluster.ts";
import { findRejoinRecord, readRejoinFile } from "./bootstrap/rejoin-file.ts";
import type { MemberContext } from "./context.ts";
import { rejoinFileOf } from "./context.ts";
import {
  hasIdentity,
  type Identity,
  type InitialPeer,
  loadIdentity,
  recoveryAdvice,
  StartError,
} from "./datadir/identity.ts";
import { readDamage } from "./datadir/quarantine.ts";

/**
 * Returns undefined unless the member manages its certificates. Otherwise, the peer certificate exists afterwards.
 *
 * @param memberDir The member directory, which must be locked.
 * @throws StartError
 */
export async function openManagedPki(context: MemberContext, memberDir: string): Promise<ManagedPki | undefined> {
  const { config, env, logger, metrics, parts } = context;
  if (config.pki === undefined) return undefined;
  const pki = new ManagedPki({
    settings: config.pki,
    join: config.join,
    listenPeerUrls: config.listenPeerUrls,
    advertisedPeerUrls: config.initialAdvertisePeerUrls,
    listenClientUrls: [...config.listenClientUrls, ...config.listenClientHttpUrls, ...config.listenMetricsUrls],
    advertisedClientUrls: config.advertiseClientUrls,
    checksPeerAddresses: config.verifyPeerAddresses,
    electionTimeoutMs: config.electionTimeoutMs,
    formerPeersWaitMs: mayHaveFormerPeers(config) ? redialCycleMs(config.electionTimeoutMs) : undefined,
    readRejoinRecord: () => {
      // The copy in an old data directory does not show that the member has rejoined with another.
      const file = rejoinFileOf(env, config);
      return (file && readRejoinFile(file)) ?? findRejoinRecord(env.disk, memberDir, undefined);
    },
    recoveryAdvice,
    clock: env.clock,
    logger: logger.child("pki/managed-pki"),
    metrics,
  });
  parts.add(() => pki.close());
  await pki
    .prepare({
      path: config.dataDir,
      hasData: hasIdentity(env.disk, memberDir),
      hasRun: hasDirectoryId(env.disk, memberDir),
      requiresTls: requiresTls(env.disk, memberDir),
      readMembers: () => readStoredMembers(context, memberDir),
    })
    .catch(rethrowAsStartError);
  return pki;
}

const requiresTls = (disk: Disk, memberDir: string): boolean =>
  disk.list(memberDir).includes(dataFiles.requiresTls.name);

/** Call it once the member has an identity. Until then, a restore may need the directory to be empty. */
export async function recordTlsRequired({ env: { disk }, logger }: MemberContext, memberDir: string): Promise<void> {
  if (requiresTls(disk, memberDir)) return;
  try {
    await disk.open(join(memberDir, dataFiles.requiresTls.name), "create").close();
    await disk.syncDir(memberDir);
  } catch (error) {
    // A member must be able to start on a full disk.
    if (!isNoSpaceError(error)) throw error;
    logger.log("warn", "failed to record that the member requires TLS; the next start will retry", { error });
  }
}

/**
 * See {@link ManagedPki.afterJoin}.
 *
 * @throws StartError
 */
export function fetchCaKeysAfterJoin(pki: ManagedPki, { memberId, initialPeers }: Identity): Promise<boolean> {
  const peerUrls = initialPeers.filter(({ id }) => id !== memberId).flatMap((peer) => peer.peerUrls);
  return pki.afterJoin(peerUrls).catch(rethrowAsStartError);
}

function rethrowAsStartError(error: unknown): never {
  throw error instanceof PkiSetupError ? new StartError(error.message, { cause: error.cause }) : error;
}

/**
 * Reads the member list directly, because building the member needs the certificates first. After a crash the store
 * lags behind the WAL, so the list is completed from the files that are written synchronously.
 */
async function readStoredMembers(
  context: MemberContext,
  memberDir: string,
): Promise<Pick<InitialPeer, "id" | "peerUrls">[]> {
  const { env, config, metrics, logger } = context;
  // The identity or the store may be unreadable, and a member that is repaired has peers.
  const record = readDamage(env.disk, memberDir) && findRejoinRecord(env.disk, memberDir, undefined);
  if (record) return record.peerUrls.map((url) => ({ id: 0n, peerUrls: [url] }));
  // Rejects a data directory of a newer version before its store is opened.
  const { initialPeers } = loadIdentity(env.disk, memberDir, config);
  // Decides the result already. A pod with shared CAs gets here at every start.
  if (initialPeers.some(({ peerUrls }) => peerUrls.some((url) => url.startsWith("https:")))) return [...initialPeers];
  const store = await env.openStore(memberDir, metrics, logger.child("storage"));
  const backend = new BufferedBackend(store, env.clock);
  try {
    const table = new MemberTable(backend);
    const listed = table.list().length > 0 ? table.list() : initialPeers;
    const isUnlisted = (id: bigint): boolean => !table.wasRemoved(id) && !listed.some((member) => member.id === id);
    const unlisted = knownMemberIds(env.disk, memberDir).filter(isUnlisted);
    return [...listed, ...unlisted.map((id) => ({ id, peerUrls: [] }))];
  } finally {
    await backend.close();
  }
}
