// etcd applies the write that reaches its quota, and then returns the error of a full store. It rejects a retry whatever
// its conditions, so only a read can tell the outcome.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { IndeterminateError, type Op, QuorateError, type Txn, type TxnResult } from "../../sdk/index.ts";
import { isUnconfirmed, reasonOf } from "../errors.ts";

/**
 * Commits a txn whose writes make its conditions false, and whose `else` branch only reads. If a full store leaves the
 * outcome open, it returns what a retry would have returned after the txn was applied, or rejects with `notApplied`.
 */
export async function commitSettled<Then extends readonly Op<unknown>[], Else extends readonly Op<unknown>[]>(
  txn: Txn<Then, Else>,
  signal: CancelSignal,
): Promise<TxnResult<Then, Else>> {
  try {
    return await txn.commit({ signal });
  } catch (error) {
    if (!isUnconfirmed(error) || error.code !== "NO_SPACE") throw error;
    const result = await txn
      .withoutThen()
      .commit({ signal })
      .catch((cause: unknown) => {
        throw new IndeterminateError(`${error.message}; failed to read the outcome: ${reasonOf(cause)}`, { cause });
      });
    if (!result.succeeded) return result;
    const { endpoint, grpcStatus } = error;
    throw new QuorateError("NO_SPACE", error.message, { endpoint, grpcStatus });
  }
}
