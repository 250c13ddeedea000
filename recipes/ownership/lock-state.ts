// Lists the holders and waiters of a lock. They may be of another kind than the lock that asks, as during a deploy.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { type LockContender, toContender, toLockContender } from "../ownership/contenders.ts";
import { kindOf, type LockKind, listContenders } from "../ownership/lock-kinds.ts";
import { decodeLimit } from "./permit-limit.ts";

interface Entry {
  readonly kind: LockKind;
  readonly contender: LockContender;
}

/** The contenders of one name at one revision, in the order of their arrival. All holders are of one kind. */
interface LockState {
  readonly revision: bigint;
  readonly holders: readonly Entry[];
  readonly waiters: readonly Entry[];
}

/** `permits` applies to the contenders of a semaphore whose keys hold no limit. */
export async function readLockState(
  client: Client,
  name: string,
  options: CallOptions,
  permits = 1,
): Promise<LockState> {
  const { revision, items } = await listContenders(client, name, options);
  const holders: Entry[] = [];
  const waiters: Entry[] = [];
  const kinds = new Set<LockKind>();
  for (const kv of items) {
    const kind = kindOf(name, kv)!;
    kinds.add(kind);
    // The limits of a semaphore's contenders differ during a rolling deploy.
    const capacity = kind === "permit" ? (decodeLimit(Buffer.from(kv.value))?.permits ?? permits) : 1;
    const hasRoom = kind === "read" || holders.length + waiters.length < capacity;
    (kinds.size === 1 && hasRoom ? holders : waiters).push({ kind, contender: toLockContender(toContender(kv)) });
  }
  return { revision, holders, waiters };
}

export const contenderOf = ({ contender }: Entry): LockContender => contender;
