// A pool of the keys in which idempotent writers record their transaction IDs; see idempotent-writer.ts. Each key is
// used by one writer at a time. Writers with the same session and prefix reuse keys, and idle keys are deleted, so that
// creating many `Counter` or `Queue` objects leaks nothing.

import type { Timer } from "../../lib/time/clock.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { uniquePart } from "../ownership/contenders.ts";
import type { Session } from "../session/session.ts";

export interface IdempotencyKey {
  readonly session: Session;
  readonly place: string;
  readonly key: string;
  /** Mod revision of the key; `0n` before its first write. */
  revision: bigint;
  /**
   * Whether a request that used this key had an unknown outcome, and whether that outcome has been determined since.
   * Such a request may still arrive. The key must then not be deleted, or a delayed first write, which expects the key
   * to be absent, would succeed.
   */
  unanswered: "none" | "known" | "unknown";
}

interface Idle {
  readonly idempotencyKey: IdempotencyKey;
  readonly timer: Timer | undefined;
}

/** How long an unused key is kept for the next writer. */
const idleMs = 5000;

const idleOf = (session: Session) => sharedState(session, "idempotency-keys", () => new Map<string, Idle[]>());

/** Returns a key under `prefix` for exclusive use until it is released. */
export function acquireIdempotencyKey(session: Session, place: string): IdempotencyKey {
  const there = idleOf(session).get(place);
  const found = there?.pop();
  if (there?.length === 0) idleOf(session).delete(place);
  found?.timer?.cancel();
  return (
    found?.idempotencyKey ?? {
      session,
      place,
      key: `${place}/${uniquePart(session.client, session.id)}`,
      revision: 0n,
      unanswered: "none",
    }
  );
}

export function releaseIdempotencyKey(idempotencyKey: IdempotencyKey): void {
  const { session, place, revision, unanswered } = idempotencyKey;
  if (revision === 0n || unanswered === "unknown") return;
  const ofSession = idleOf(session);
  const there = ofSession.getOrInsert(place, []);
  const timer = unanswered === "none" ? session.client.clock.setTimer(idleMs, () => remove(idempotencyKey)) : undefined;
  there.push({ idempotencyKey, timer });
}

function remove({ session, place, key }: IdempotencyKey): void {
  const ofSession = idleOf(session);
  const others = (ofSession.get(place) ?? []).filter(({ idempotencyKey }) => idempotencyKey.key !== key);
  if (others.length === 0) ofSession.delete(place);
  else ofSession.set(place, others);
  // If the delete fails, the key expires with its session.
  if (session.lost === undefined) session.client.kv.delete(key, { signal: session.signal }).catch(() => undefined);
}
