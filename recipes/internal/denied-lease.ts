// Once a role has lost its permission on one key of a lease, the server denies every put with that lease, and its
// keepalives. The error does not say which key caused it.

import { isDenied } from "../../sdk/for-recipes.ts";
import { type Client, type Op, op } from "../../sdk/index.ts";
import { retryRead, type WaitDeadline } from "./waiting.ts";

/** Returns whether the client may put `key`, but not with the lease. */
export async function isLeaseDenied(
  client: Client,
  leaseId: bigint,
  key: string,
  deadline: WaitDeadline,
): Promise<boolean> {
  if (!(await isAllowed(client, op.put(key, ""), deadline))) return false;
  return !(await isAllowed(client, op.put(key, "", { leaseId }), deadline));
}

/** Writes nothing: the server authorizes both branches of a transaction, but without conditions never runs `else`. */
export async function isAllowed(client: Client, write: Op<unknown>, deadline: WaitDeadline): Promise<boolean> {
  const probe = client.txn().else(write);
  try {
    await retryRead(deadline, (signal) => probe.commit({ signal }));
    return true;
  } catch (error) {
    if (isDenied(error)) return false;
    throw deadline.signal.aborted ? deadline.error : error;
  }
}
