// Keeps a restored cluster from serving while a client of the old cluster may still hold a lock.
//
// A lock that was acquired after the snapshot has left no trace in it, so the new cluster would grant it again. Its holder
// gives it up one session TTL after its last keepalive. The first start therefore checks that the old cluster has stopped,
// and then waits for that long. The restore has revoked the sessions in the snapshot, so that none can be resumed.
//
// `restore.json` carries the settings from the restore to the first start. A start that is interrupted begins again.
import { connect } from "node:net";
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { withLookupHints } from "../../../lib/net/own-address.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { isListenUrl, parseListenUrl } from "../../transport/listen-url.ts";
import { StartError } from "../datadir/identity.ts";

export interface RestoreRecord {
  /** The lineage to continue; 0 starts a new one. */
  readonly lineageId: number;
  /** Peer URLs at which no process may listen. */
  readonly oldPeerUrls: readonly string[];
  /** How long to wait before serving. */
  readonly waitMs: number;
}

const restoreRecordName = dataFiles.restoreFence.name;
/** The default session TTL of etcd's Go client. The SDK's is shorter. */
export const defaultSessionTtlMs = 60_000;
/** Long enough for two lost SYNs: missing an old member that still runs could give a lock two holders. */
const connectTimeoutMs = 5000;
/** How long a port forwarder has to close an accepted connection. */
const closeTimeoutMs = 1500;
const reminderMs = 10_000;

/** Allows for clock drift, and for clients that check their deadlines once a second, as etcd's does. */
export const waitMsFor = (sessionTtlMs: number): number =>
  sessionTtlMs === 0 ? 0 : sessionTtlMs + Math.ceil(sessionTtlMs / 10) + 1000;

export const writeRestoreRecord = (disk: Disk, dir: string, record: RestoreRecord): Promise<void> =>
  writeCheckedJson(disk, dir, join(dir, restoreRecordName), record);

export interface RestoreFence {
  /** The lineage of the cluster's first history. */
  readonly lineageId: number;
  /** Resolves once the old sessions have expired. Rejects if the member is closed first. */
  wait(): Promise<void>;
  /** Durably ends the restore. Call once the history has begun and before serving: new members may reuse old addresses. */
  finish(): Promise<void>;
}

export interface RestoreFenceOptions {
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly onOpened: (close: () => void) => void;
}

/**
 * Returns the fence of a restored member that has not served yet, and undefined for any other member. Must be called
 * before the peer listener is opened, which may have an old member's address.
 *
 * @throws StartError if a member of the old cluster is running.
 */
export async function openRestoreFence(options: RestoreFenceOptions): Promise<RestoreFence | undefined> {
  const { disk, dir, clock } = options;
  if (!disk.list(dir).includes(restoreRecordName)) return undefined;
  const path = join(dir, restoreRecordName);
  const { lineageId, oldPeerUrls, waitMs } = readFenceFile<RestoreRecord>(disk, path, "Restore the snapshot again");
  const closing = new AbortController();
  options.onOpened(() => closing.abort());
  const running = await findListening(oldPeerUrls, clock);
  closing.signal.throwIfAborted();
  if (running.length > 0) throw new StartError(`failed to start the restored member: ${stillRunning(running)}`);
  return {
    lineageId,
    wait: () => waitForOldSessions(waitMs, options, closing.signal),
    async finish() {
      disk.remove(path);
      await disk.syncDir(dir);
    },
  };
}

/** Waits for `waitMs`, and logs the progress. Rejects if `signal` is aborted. */
export async function waitForOldSessions(
  waitMs: number,
  { clock, logger }: Pick<RestoreFenceOptions, "clock" | "logger">,
  signal: AbortSignal,
): Promise<void> {
  const endMs = clock.nowMs() + waitMs;
  for (let leftMs = waitMs; leftMs > 0; leftMs = endMs - clock.nowMs()) {
    logger.log("warn", "waiting for the sessions of the old cluster to expire", {
      remaining: `${Math.ceil(leftMs / 1000)}s`,
    });
    await sleepUnref(clock, Math.min(Math.ceil(leftMs), reminderMs), signal);
    signal.throwIfAborted();
  }
}

export function readFenceFile<Content>(disk: Disk, path: string, remedy: string): Content {
  try {
    return readCheckedJson(disk, path) as Content;
  } catch (cause) {
    throw new StartError(`failed to read ${path}: ${(cause as Error).message}. ${remedy}`, { cause });
  }
}

/** Describes old members that are running, with the remedies. */
export const stillRunning = (urls: readonly string[]): string =>
  `the cluster that the snapshot was taken from is still running at ${urls.join(", ")}. Stop all of its members. ` +
  "To run a copy beside it, restore with --exact; if another program has that address, with --skip-old-cluster-check";

/** Returns the URLs at which a process listens. An unreachable host counts as stopped. */
export async function findListening(urls: readonly string[], clock: Clock): Promise<readonly string[]> {
  // etcd accepts some URLs that Quorate cannot connect to. They must not prevent a restore.
  const results = await Promise.all(urls.map((url) => isListenUrl(url) && isListening(url, clock)));
  return urls.filter((_, index) => results[index]);
}

/**
 * Sends nothing, so it needs no certificate and works for etcd too. A member keeps such a connection open, even while it
 * is paused, whereas a port forwarder without a backend closes it.
 */
function isListening(url: string, clock: Clock): Promise<boolean> {
  const { target } = parseListenUrl(url);
  return new Promise((resolve) => {
    const address = target.kind === "unix" ? { path: target.path } : { host: target.host, port: target.port };
    const socket = connect(withLookupHints(address));
    const end = (result: boolean): void => {
      timer.cancel();
      socket.destroy();
      resolve(result);
    };
    // After an event loop stall, pending socket events are handled first.
    const decideIn = (delayMs: number) => clock.setTimer(delayMs, () => clock.nextTurn(() => end(!socket.connecting)));
    let timer = decideIn(connectTimeoutMs);
    socket.once("connect", () => {
      timer.cancel();
      timer = decideIn(closeTimeoutMs);
    });
    socket.on("error", () => end(false)).on("close", () => end(false));
    socket.resume();
  });
}
