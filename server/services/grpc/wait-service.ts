// The Wait service (proto/internal/quoratepb/wait.proto): reads that wait in the member for a key to be deleted.

import { ServerError, Status } from "nice-grpc-common";
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { isSerializable, type RangeOperation, type TxnOperation } from "../../core/state/command.ts";
import { lastOf } from "../../core/state/mvcc/key-value-blocks.ts";
import { keyOfKeyValue } from "../../core/state/mvcc/record.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Caller } from "../auth/caller.ts";
import type { DeletionWaits } from "../concurrency/deletion-waits.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { checkTxnLists } from "./checks.ts";
import { type WireRequest, waitWireDefinition } from "./definitions.ts";
import type { RangeReads } from "./range-reads.ts";
import { toTxnResponse } from "./response-encoder.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface WaitServiceOptions extends ServiceOptions {
  readonly reads: RangeReads;
  readonly waits: DeletionWaits;
}

/** A waiter reads its own key and the keys before it. */
const maxRanges = 2;

/** One incarnation of a key. */
interface AwaitedKey {
  readonly key: ByteString;
  readonly createRevision: number;
}

const newestOnly = { sortTarget: "create", sortOrder: "descend", limit: 1, isCountOnly: false } as const;

export function createWaitService({ replica, header, interceptor, reads, waits }: WaitServiceOptions): BoundService {
  const { machine } = replica;

  /** Returns 0 if the key does not exist. */
  const createRevisionOf = (key: ByteString): number =>
    machine.mvcc.versionAt(key, machine.mvcc.currentRevision)?.createRevision ?? 0;

  /**
   * Every state from the barrier on was current at some time during this call, so the read is linearizable. A barrier
   * after the wait would add a round trip between members to each handoff.
   */
  const barrierFor = (operation: TxnOperation): Promise<void> | undefined =>
    isSerializable(operation) ? replica.localBarrier() : replica.readBarrier();

  async function waitFor(event: "put" | "delete", key: ByteString, context: CallContext): Promise<void> {
    await waits.wait(key, context, event);
    context.signal.throwIfAborted();
    replica.localBarrier();
  }

  async function read(operation: TxnOperation, context: CallContext, caller: Caller): Promise<EncodedMessage> {
    // Permissions may have been revoked during the wait, or while the read was queued.
    caller.check(operation);
    const pending = reads.run(machine.readTxn(operation), context);
    const result = await pending;
    if (pending instanceof Promise) caller.check(operation);
    return toTxnResponse(header, result);
  }

  async function txn({ operation }: WireRequest<TxnOperation>, context: CallContext, caller: Caller) {
    const { key, createRevision } = awaitedKeyOf(operation);
    await barrierFor(operation);
    if (createRevision > 0 && createRevisionOf(key) === createRevision) await waitFor("delete", key, context);
    return read(operation, context, caller);
  }

  async function turn({ operation }: WireRequest<TxnOperation>, context: CallContext, caller: Caller) {
    const { key, own, queue } = contenderOf(operation);
    await barrierFor(operation);
    if (createRevisionOf(key) === 0) await waitFor("put", key, context);
    const joinRevision = createRevisionOf(key);
    if (joinRevision === 0) return read(operation, context, caller);
    const ahead = { ...queue, maxCreateRevision: joinRevision - 1 };
    const position = { ...operation, success: [own, ahead] };
    const predecessor = await newestKeyOf(ahead, context);
    if (predecessor === undefined) return read(position, context, caller);
    // The read of the queue may have yielded, so the predecessor may be gone, or be back behind the contender.
    const createRevision = createRevisionOf(predecessor);
    if (createRevision === 0 || createRevision > joinRevision) return read(position, context, caller);
    await waitFor("delete", predecessor, context);
    return read({ ...position, compares: [isGone({ key: predecessor, createRevision })] }, context, caller);
  }

  async function newestKeyOf(range: RangeOperation, context: CallContext): Promise<ByteString | undefined> {
    const { keyValues } = await reads.run(machine.readRange({ ...range, ...newestOnly }), context);
    return keyValues.length === 0 ? undefined : keyOfKeyValue(lastOf(keyValues));
  }

  const checkRequest = ({ operation }: WireRequest<TxnOperation>): void => checkTxnLists(operation, maxRanges);
  return bindService(waitWireDefinition, {
    txn: interceptor.unary(waitWireDefinition.txn.path, txn, checkRequest),
    turn: interceptor.unary(waitWireDefinition.turn.path, turn, checkRequest),
  });
}

const isGone = ({ key, createRevision }: AwaitedKey): TxnOperation["compares"][number] => ({
  range: { kind: "key", key },
  operand: { target: "create", number: createRevision },
  result: "not-equal",
});

/** Returns the key of a txn whose only comparison is of one key's create revision, and that has nothing in `failure`. */
function comparedKeyOf({ compares, failure }: TxnOperation, result: "not-equal" | "greater"): AwaitedKey | undefined {
  const only = compares.length === 1 && failure.length === 0 ? compares[0] : undefined;
  if (only?.range.kind !== "key" || only.operand.target !== "create" || only.result !== result) return undefined;
  return { key: only.range.key, createRevision: only.operand.number };
}

/** @throws ServerError INVALID_ARGUMENT if the txn does not have the form of `Wait.Txn`. */
function awaitedKeyOf(operation: TxnOperation): AwaitedKey {
  const awaited = comparedKeyOf(operation, "not-equal");
  if (awaited !== undefined && operation.success.every(({ kind }) => kind === "range")) return awaited;
  throw invalidFormError("NOT_EQUAL, only ranges");
}

/** @throws ServerError INVALID_ARGUMENT if the txn does not have the form of `Wait.Turn`. */
function contenderOf(operation: TxnOperation): { key: ByteString; own: RangeOperation; queue: RangeOperation } {
  const contender = comparedKeyOf(operation, "greater");
  const [own, queue] = operation.success;
  if (contender?.createRevision === 0 && own?.kind === "range" && queue?.kind === "range")
    return { key: contender.key, own, queue };
  throw invalidFormError("GREATER than 0, two ranges");
}

const invalidFormError = (form: string): ServerError =>
  new ServerError(
    Status.INVALID_ARGUMENT,
    `quorate: failed to start a waiting read: expected one comparison of a key's create revision with ${form} ` +
      "in success, and nothing in failure; use KV.Txn for other transactions",
  );
