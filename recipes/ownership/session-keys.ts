// Tracks which keys of a session are in use, and guards the others against late writes. A write with an unknown outcome
// can create its key at any time until the session ends, and that key would block a lock for as long.

import { TransientMap } from "../../lib/collections/transient-map.ts";
import { bytesCodec } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { BackgroundTask } from "../internal/background.ts";
import { anySignal, type CombinedSignal } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { cleanOrphanKey, deleteIfUnchanged } from "./orphan-key-cleaner.ts";

/** Only the latest keys are watched. One periodic request for the keys of the lease covers all others. */
const maxWatchedKeys = 8;
const pollIntervalMs = 2000;
/** Limits the memory to about 10 MB. The oldest write is the least likely to arrive. */
const maxUncertainKeys = 50_000;

/** The exclusive right within this process to write one key of a session. */
export interface LocalLock {
  /** Whether this or an earlier holder made a write with an unknown outcome. An existing key may then be our own. */
  hasUnknownWrite: boolean;
  /** Ends the right. The key must be deleted, unless `hasUnknownWrite` is set or the session is lost. Idempotent. */
  leave(): void;
}

/** Returns `undefined` if the key is in use. */
export const tryAcquireLocalLock = (session: Session, key: string): LocalLock | undefined =>
  sharedState(session, "keys", () => new SessionKeys(session)).tryAcquire(key);

class SessionKeys {
  readonly #session: Session;
  readonly #inUse = new TransientMap<string, LocalLock>();
  /** The unused keys that a late write may create, oldest first. */
  readonly #uncertain = new Set<string>();
  readonly #watched = new Map<string, CombinedSignal>();
  #polling: Promise<void> | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  tryAcquire(key: string): LocalLock | undefined {
    if (this.#inUse.get(key) !== undefined) return undefined;
    // A delete that the cleaner has already sent names an earlier revision, so it cannot match what the caller writes.
    this.#unwatch(key);
    const lock: LocalLock = {
      hasUnknownWrite: this.#uncertain.delete(key),
      leave: () => {
        if (this.#inUse.get(key) !== lock) return;
        this.#inUse.delete(key);
        if (lock.hasUnknownWrite && this.#session.lost === undefined) runDetached(() => this.#guard(key));
      },
    };
    this.#inUse.set(key, lock);
    return lock;
  }

  #guard(key: string): void {
    this.#uncertain.add(key);
    if (this.#uncertain.size > maxUncertainKeys) this.#uncertain.delete(oldest(this.#uncertain));
    if (this.#watched.size === maxWatchedKeys) {
      this.#unwatch(oldest(this.#watched));
      this.#polling ??= this.#poll();
    }
    const { client, id, signal } = this.#session;
    const watching = anySignal(signal);
    this.#watched.set(key, watching);
    cleanOrphanKey(client, key, watching.signal, ({ leaseId }) => leaseId === id);
  }

  #unwatch(key: string): void {
    this.#watched.get(key)?.stop();
    this.#watched.get(key)?.abort();
    this.#watched.delete(key);
  }

  #poll(): Promise<void> {
    const { client, id, signal } = this.#session;
    const warn = warnFor(client, "QuorateSessionWarning");
    const task = new BackgroundTask(client, { action: "clean up the keys of late requests", warn, signal });
    return task.run(async () => {
      await task.idle({ timeoutMs: pollIntervalMs });
      const lease = await client.lease.timeToLive(id, { keys: true, signal });
      for (const key of lease?.keys ?? []) {
        if (!this.#uncertain.has(key)) continue;
        const stored = await client.kv.get(key, { codec: bytesCodec, signal });
        // A caller may have started to use the key during the read.
        if (stored?.leaseId === id && this.#uncertain.has(key))
          await deleteIfUnchanged(client, stored).commit({ signal });
      }
    });
  }
}

const oldest = (collection: Set<string> | Map<string, unknown>): string => collection.keys().next().value!;
