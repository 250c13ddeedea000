// The Wait service (proto/internal/quoratepb/wait.proto): a read that waits in the member for a key to be deleted.

import { ServerError, Status } from "nice-grpc-common";
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { isSerializable, type TxnOperation } from "../../core/state/command.ts";
import type { DeletionWaits } from "../concurrency/deletion-waits.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { checkTxnLists } from "./checks.ts";
import { waitWireDefinition } from "./definitions.ts";
import type { RangeReads } from "./range-reads.ts";
import { toTxnResponse } from "./response-encoder.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface WaitServiceOptions extends ServiceOptions {
  readonly reads: RangeReads;
  readonly waits: DeletionWaits;
}

/** A waiter reads its own key and the keys before it. */
const maxRanges = 2;

export function createWaitService({ replica, header, interceptor, reads, waits }: WaitServiceOptions): BoundService {
  const { machine } = replica;
  return bindService(waitWireDefinition, {
    txn: interceptor.unary(
      waitWireDefinition.txn.path,
      async ({ operation }, context, caller) => {
        const { key, createRevision } = awaitedKeyOf(operation);
        // Every state from the barrier on was current at some time during this call, so the read is linearizable. A barrier
        // after the wait would add a round trip between members to each handoff.
        await (isSerializable(operation) ? replica.localBarrier() : replica.readBarrier());
        const { mvcc } = machine;
        if (mvcc.versionAt(key, mvcc.currentRevision)?.createRevision === createRevision) {
          await waits.wait(key, context);
          context.signal.throwIfAborted();
          replica.localBarrier();
        }
        // Permissions may have been revoked during the wait, or while the read was queued.
        caller.check(operation);
        const pending = reads.run(machine.readTxn(operation), context);
        const result = await pending;
        if (pending instanceof Promise) caller.check(operation);
        return toTxnResponse(header, result);
      },
      ({ operation }) => checkTxnLists(operation, maxRanges),
    ),
  });
}

/** @throws ServerError INVALID_ARGUMENT if the txn is not a waiting read. */
function awaitedKeyOf({ compares, success, failure }: TxnOperation): { key: ByteString; createRevision: number } {
  const only = compares.length === 1 ? compares[0] : undefined;
  const isRead = failure.length === 0 && success.every(({ kind }) => kind === "range");
  if (isRead && only?.range.kind === "key" && only.operand.target === "create" && only.result === "not-equal")
    return { key: only.range.key, createRevision: only.operand.number };
  throw new ServerError(
    Status.INVALID_ARGUMENT,
    "quorate: failed to start a waiting read: expected one comparison of a key's create revision with NOT_EQUAL, " +
      "only ranges in success, and nothing in failure; use KV.Txn for other transactions",
  );
}
