// Where exact writers keep the ids of their transactions, see idempotent-writer.ts. A key serves one writer at a time; those who
// write to the same place under the same session take turns at few keys, and a key that nobody needs any more is deleted. So it
// costs nothing to make a counter or a queue wherever one is needed.
import { uniquePart } from "../internal/ownership/contenders.ts";
import type { Session } from "../session/session.ts";

/** One key, for as long as a writer has it. */
export interface Receipts {
  readonly session: Session;
  readonly place: string;
  readonly key: string;
  /** Revision of the last id; `0n` while there is none. */
  revision: bigint;
  /**
   * Requests that got no answer: whether there were any, and whether it is known what became of the last one. One may still
   * arrive. It finds the id that it demands replaced; but if the key were deleted, a first one would find what it demands.
   */
  unanswered: "none" | "known" | "unknown";
}

interface Idle {
  readonly receipts: Receipts;
  readonly timer: NodeJS.Timeout | undefined;
}

/** Time that a key stays for the next writer. */
const idleMs = 5000;

const idle = new WeakMap<Session, Map<string, Idle[]>>();

/** A key below `place` that nobody else writes to until it is given back. */
export function takeReceipts(session: Session, place: string): Receipts {
  const there = idle.get(session)?.get(place);
  const found = there?.pop();
  if (there?.length === 0) idle.get(session)?.delete(place);
  clearTimeout(found?.timer);
  return (
    found?.receipts ?? { session, place, key: `${place}/${uniquePart(session.id)}`, revision: 0n, unanswered: "none" }
  );
}

export function giveBackReceipts(receipts: Receipts): void {
  const { session, place, revision, unanswered } = receipts;
  if (revision === 0n || unanswered === "unknown") return;
  const ofSession = idle.get(session) ?? new Map<string, Idle[]>();
  idle.set(session, ofSession);
  const there = ofSession.get(place) ?? [];
  ofSession.set(place, there);
  const timer = unanswered === "none" ? setTimeout(() => remove(receipts), idleMs).unref() : undefined;
  there.push({ receipts, timer });
}

function remove({ session, place, key }: Receipts): void {
  const ofSession = idle.get(session);
  const others = (ofSession?.get(place) ?? []).filter(({ receipts }) => receipts.key !== key);
  if (others.length === 0) ofSession?.delete(place);
  else ofSession?.set(place, others);
  // If that fails, the key goes with its session.
  if (session.lost === undefined) session.client.kv.delete(key, { signal: session.signal }).catch(() => undefined);
}
