// The locks that each client holds, so that a caller that waits for one of them is told why.

import { TransientMap } from "../../lib/collections/transient-map.ts";
import type { Client } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { OwnershipKind } from "../errors.ts";

/** The holders of one name, numbered in the order of their acquisitions. */
interface Holders {
  readonly current: Set<number>;
  last: number;
}

const holdersOf = (client: Client) => sharedState(client, "local-holders", () => new TransientMap<string, Holders>());

/** The kinds for which waiting on one's own process is probably a deadlock. It is normal for elections and barriers. */
const lockKinds: readonly OwnershipKind[] = ["lock", "read lock", "write lock", "permit"];

/** Records a holder until the returned function is called. */
export function addLocalHolder(client: Client, kind: OwnershipKind, name: string): () => void {
  if (!lockKinds.includes(kind)) return () => undefined;
  const byName = holdersOf(client);
  const holders = byName.get(name) ?? { current: new Set<number>(), last: 0 };
  const holder = ++holders.last;
  holders.current.add(holder);
  byName.set(name, holders);
  return () => {
    holders.current.delete(holder);
    if (holders.current.size === 0) byName.delete(name);
  };
}

/**
 * Returns a function that explains a wait that starts now, as long as the client's current holders alone fill the lock.
 * Node.js cannot tell cheaply whether the caller is one of them. If they release it, tasks merely took turns.
 */
export function explainSelfWait(client: Client, name: string, capacity: number): () => Error | undefined {
  const { current = [], last = 0 } = holdersOf(client).get(name) ?? {};
  return () => {
    let count = 0;
    for (const holder of current) {
      if (holder > last || ++count === capacity) break;
    }
    if (count < capacity) return undefined;
    return new Error(
      "this process holds it; locks are not reentrant, so a holder that acquires it again waits forever",
    );
  };
}
