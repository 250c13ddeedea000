// Commits a caller's transaction only if its locks are still held.

import {
  type CallOptions,
  type Client,
  type Compare,
  InvalidArgumentError,
  type KeyInfo,
  type Op,
  op,
  QuorateError,
  type Txn,
  type TxnResult,
} from "../../sdk/index.ts";
import type { OwnershipLostError } from "../errors.ts";

type Ops = readonly Op<unknown>[];

/** A held lock, leadership or shard. */
interface Owner {
  readonly key: string;
  isOwnKey(stored: KeyInfo | undefined): boolean;
  ifOwner(): Compare;
  onCommitted?(): void;
  markNotFound(): OwnershipLostError;
}

/**
 * A server limits the longest list of a txn plus that of a txn nested in it (`--max-txn-ops`). The ownership conditions
 * are therefore added to the caller's own, which leaves the whole limit to its operations. A caller's `else` branch then
 * also runs if a lock is lost, so a txn that writes in that branch must be nested instead.
 *
 * @throws {OwnershipLostError} One of `owners` is no longer held; nothing was written.
 */
export async function commitGuarded<Then extends Ops, Else extends Ops>(
  client: Client,
  owners: readonly Owner[],
  txn: Txn<Then, Else>,
  options: CallOptions,
): Promise<TxnResult<Then, Else>> {
  const guarded = client.txn().if(...owners.map((owner) => owner.ifOwner()));
  const ownKeys = owners.map(({ key }) => op.keys(key));
  const { compares, success, failure } = partsOf(txn);
  if (failure.some(({ isReadOnly }) => !isReadOnly)) {
    const result = await guarded
      .then(txn.asOp())
      .else(...ownKeys)
      .commit(options);
    for (const owner of owners) owner.onCommitted?.();
    if (result.succeeded) return result.responses[0];
    throwIfAnyLost(owners, result.responses);
    throw new QuorateError("INTERNAL", "failed to commit: the ownership check failed although all locks are held");
  }
  const result = await guarded
    .if(...compares)
    .then(...success)
    .else(...ownKeys, ...failure)
    .commit(options);
  for (const owner of owners) owner.onCommitted?.();
  if (result.succeeded) return result as unknown as TxnResult<Then, Else>;
  throwIfAnyLost(owners, result.responses.slice(0, owners.length) as readonly (readonly KeyInfo[])[]);
  return { ...result, responses: result.responses.slice(owners.length) } as unknown as TxnResult<Then, Else>;
}

/**
 * For `done(txn)`, which writes nothing unless it succeeds. It also repeats `txn` after a lost response, and cannot detect
 * whether an `else` branch has already run.
 */
export function rejectElseWrites(txn: Txn<Ops, Ops>): void {
  if (partsOf(txn).failure.every(({ isReadOnly }) => isReadOnly)) return;
  throw new InvalidArgumentError(
    "invalid txn: done() does not accept writes in else(); to finish with either branch, pass client.txn().then(txn.asOp())",
  );
}

function partsOf(txn: Txn<Ops, Ops>): Txn["parts"] {
  if (txn?.parts === undefined) throw new InvalidArgumentError("invalid txn: expected a transaction from client.txn()");
  return txn.parts;
}

/** `stored` has the key of each owner, as read by the transaction that failed. */
function throwIfAnyLost(owners: readonly Owner[], stored: readonly (readonly KeyInfo[])[]): void {
  const lost = owners.filter((owner, index) => !owner.isOwnKey(stored[index]?.[0]));
  const [error] = lost.map((owner) => owner.markNotFound());
  if (error !== undefined) throw error;
}
