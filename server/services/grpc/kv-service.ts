// The KV service: check, convert, propose or read, answer.

import type { ServiceImplementation } from "nice-grpc";
import { type CallContext, ServerError, Status } from "nice-grpc-common";
import { assert } from "../../lib/assert.ts";
import type { ByteString } from "../../lib/byte-string.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { OutcomeWaiter } from "../../replica/proposals/table.ts";
import type { Replica } from "../../replica/replica.ts";
import type {
  DeleteRangeOperation,
  Operation,
  PutOperation,
  RangeOperation,
  TxnOperation,
} from "../../state/command.ts";
import { StateError } from "../../state/errors.ts";
import type { KeyRange } from "../../state/key-range.ts";
import { sizeBytesOf } from "../../state/mvcc/key-value-blocks.ts";
import { keyOfKeyValue } from "../../state/mvcc/record.ts";
import type { ApplyOutcome, CommandResult } from "../../state/outcome.ts";
import type { Caller } from "../auth/caller.ts";
import {
  checkDeleteRangeRequest,
  checkPutRequest,
  checkRangeRequest,
  checkTxnLists,
  checkTxnWrites,
} from "./checks.ts";
import { kvWireDefinition, type WireRequest } from "./definitions.ts";
import type { Header } from "./header.ts";
import type { Interceptor, Reply } from "./interceptor.ts";
import type { RangeReads } from "./range-reads.ts";
import {
  encodeRangeStreamResponse,
  toDeleteRangeResponse,
  toRangeResponse,
  toTxnResponse,
} from "./response-encoder.ts";
import { PutWireResponse, type ServiceResponse } from "./wire-responses.ts";

export interface KvServiceOptions {
  readonly replica: Replica;
  readonly header: Header;
  readonly interceptor: Interceptor;
  readonly reads: RangeReads;
  readonly maxTxnOps: number;
  /** A chunk of RangeStream is kept near this size. */
  readonly streamChunkBytes: number;
}

/** Keys in the first chunk of a RangeStream, as in etcd; further chunks grow or shrink towards the wanted size. */
const firstChunkKeys = 10;
/** etcd reports duplicate keys before it authenticates. Larger txns are authenticated first, since the check sorts keys. */
const maxPreAuthTxnBytes = 16 * 1024;

export function createKvService(options: KvServiceOptions): ServiceImplementation<typeof kvWireDefinition> {
  const { replica, header, interceptor, reads } = options;
  const { machine } = replica;

  /** @throws ReplicaError when this member cannot read now. */
  function barrierFor(operation: RangeOperation): Promise<void> | undefined {
    if (replica.isLearner && !operation.isSerializable) throw new ReplicaError("not-for-learners");
    return operation.isSerializable ? replica.localBarrier() : replica.readBarrier();
  }

  /** Chunk for chunk, so that no more of it is in memory than the client takes. All of it is of one revision. */
  async function* stream(operation: RangeOperation, context: CallContext, caller: Caller): AsyncIterable<Uint8Array> {
    const barrier = barrierFor(operation);
    if (barrier !== undefined) await barrier;
    const headerRevision = machine.mvcc.currentRevision;
    const revision = machine.mvcc.resolveRevision(operation.revision);
    const release = machine.mvcc.pin(revision);
    let hasStarted = false;
    try {
      for await (const chunk of streamAt(revision, headerRevision, operation, context)) {
        // It may take long, and what was allowed may have been taken back.
        caller.check(operation);
        hasStarted = true;
        yield chunk;
      }
      return;
    } catch (error) {
      // The newest revision is compacted only where a snapshot replaced the state. Unless the client has a part of it, the
      // answer may as well be of the newer one.
      const isReplaced = error instanceof StateError && error.code === "compacted" && operation.revision <= 0;
      if (!isReplaced || hasStarted) throw error;
    } finally {
      release();
    }
    yield* stream(operation, context, caller);
  }

  async function* streamAt(
    revision: number,
    headerRevision: number,
    operation: RangeOperation,
    context: CallContext,
  ): AsyncIterable<Uint8Array> {
    const { limit } = operation;
    let { generation } = machine.mvcc;
    const readPart = (range: KeyRange, part: Partial<RangeOperation>, isCounted: boolean) => {
      // What a snapshot that came between two parts has compacted, nobody holds.
      const isHeld = machine.mvcc.generation === generation;
      const read = machine.readRange({ ...operation, ...part, range, revision }, { isCounted, isPinned: isHeld });
      generation = machine.mvcc.generation;
      return reads.run(read, context);
    };
    let rest = operation.range;
    let maxKeys = firstChunkKeys;
    let sent = 0;
    for (;;) {
      const left = limit > 0 ? limit - sent : Number.POSITIVE_INFINITY;
      const { isCountOnly } = operation;
      const chunk = await readPart(rest, isCountOnly ? {} : { limit: Math.min(maxKeys, left) }, isCountOnly);
      const { hasMore } = chunk;
      const keyValues = [...chunk.keyValues];
      sent += keyValues.length;
      if (hasMore) rest = after(rest, keyOfKeyValue(keyValues.at(-1) as Uint8Array));
      if (!hasMore || keyValues.length >= left) {
        const unsent = hasMore ? (await readPart(rest, { isCountOnly: true }, true)).count : 0;
        const count = isCountOnly ? chunk.count : sent + unsent;
        yield encodeRangeStreamResponse(header, keyValues, { ...chunk, count, revision: headerRevision });
        return;
      }
      yield encodeRangeStreamResponse(header, keyValues, undefined);
      maxKeys = nextChunkKeys(maxKeys, keyValues);
    }
  }

  const nextChunkKeys = (maxKeys: number, sent: readonly Uint8Array[]): number => {
    const bytes = sizeBytesOf(sent);
    return bytes * 2 <= options.streamChunkBytes ? maxKeys * 2 : Math.max(1, Math.floor(maxKeys / 2));
  };

  /** The same answer as Range gives, in chunks. In another order than the keys' its first one takes all of the range. */
  async function* streamSorted(
    operation: RangeOperation,
    context: CallContext,
    caller: Caller,
  ): AsyncIterable<Uint8Array> {
    const barrier = barrierFor(operation);
    if (barrier !== undefined) await barrier;
    const result = await reads.run(machine.readRange(operation), context);
    caller.check(operation);
    let left = result.keyValues.length;
    let maxKeys = firstChunkKeys;
    let chunk: Uint8Array[] = [];
    for (const keyValue of result.keyValues) {
      chunk.push(keyValue);
      left--;
      if (chunk.length < maxKeys || left === 0) continue;
      yield encodeRangeStreamResponse(header, chunk, undefined);
      maxKeys = nextChunkKeys(maxKeys, chunk);
      chunk = [];
    }
    yield encodeRangeStreamResponse(header, chunk, result);
  }

  const toPutResponse = (result: CommandResult): PutWireResponse =>
    new PutWireResponse(header, expectResult(result, "put"));
  const toDeletionResponse = (result: CommandResult): ServiceResponse =>
    toDeleteRangeResponse(header, expectResult(result, "delete-range"));
  const toWriteTxnResponse = (result: CommandResult): ServiceResponse =>
    toTxnResponse(header, expectResult(result, "txn"));

  async function readTxn(operation: TxnOperation, context: CallContext, caller: Caller): Promise<ServiceResponse> {
    await (isSerializable(operation) ? replica.localBarrier() : replica.readBarrier());
    caller.check(operation);
    return toTxnResponse(header, await reads.run(machine.readTxn(operation), context));
  }

  return {
    range: interceptor.unary(
      kvWireDefinition.range.path,
      async ({ operation }, context, caller) => {
        const barrier = barrierFor(operation);
        if (barrier !== undefined) {
          await barrier;
          // What was allowed before may have been taken back in what came meanwhile.
          caller.check(operation);
        }
        return toRangeResponse(header, await reads.run(machine.readRange(operation), context));
      },
      ({ operation }) => checkRangeRequest(operation),
    ),
    rangeStream: interceptor.stream(
      kvWireDefinition.rangeStream.path,
      // A target without an order sorts ascending, as in Range.
      ({ operation }, context, caller) =>
        operation.sortTarget === "key" ? stream(operation, context, caller) : streamSorted(operation, context, caller),
      ({ operation }) => {
        checkRangeRequest(operation);
        checkStreamable(operation);
      },
    ),
    put: interceptor.unaryCallback<WireRequest<PutOperation>, PutWireResponse>(
      kvWireDefinition.put.path,
      ({ operation, bytes }, reply, _context, { principal: author }) => {
        replica.submit(operation, bytes, new ReplyWaiter(reply, toPutResponse), author);
      },
      ({ operation }) => {
        replica.checkQuota(operation);
        checkPutRequest(operation);
      },
    ),
    deleteRange: interceptor.unaryCallback<WireRequest<DeleteRangeOperation>, ServiceResponse>(
      kvWireDefinition.deleteRange.path,
      ({ operation, bytes }, reply, _context, { principal: author }) => {
        replica.submit(operation, bytes, new ReplyWaiter(reply, toDeletionResponse), author);
      },
      ({ operation }) => checkDeleteRangeRequest(operation),
    ),
    txn: interceptor.unaryCallback<WireRequest<TxnOperation>, ServiceResponse>(
      kvWireDefinition.txn.path,
      ({ operation, bytes }, reply, context, caller) => {
        if (!isReadOnly(operation)) {
          if (bytes.length > maxPreAuthTxnBytes) checkTxnWrites(operation);
          replica.submit(operation, bytes, new ReplyWaiter(reply, toWriteTxnResponse), caller.principal);
          return;
        }
        readTxn(operation, context, caller).then(
          (response) => reply.respond(response),
          (error: unknown) => reply.fail(error),
        );
      },
      ({ operation, bytes }) => {
        replica.checkQuota(operation);
        checkTxnLists(operation, options.maxTxnOps);
        if (bytes.length <= maxPreAuthTxnBytes) checkTxnWrites(operation);
      },
    ),
    compact: interceptor.unary(
      kvWireDefinition.compact.path,
      async ({ operation, bytes }, _context, { principal: author }) => {
        const outcome = await replica.propose(operation, bytes, author);
        const { revision } = expectResult(outcome.result, "compact");
        if (operation.isPhysical) await replica.maintenance.waitForSweep(operation.revision);
        return new PutWireResponse(header, { kind: "put", revision, previous: undefined });
      },
    ),
  };
}

/** Answers a call with what became of its command. */
class ReplyWaiter<Response> implements OutcomeWaiter {
  readonly #reply: Reply<Response>;
  readonly #toResponse: (result: CommandResult) => Response;

  constructor(reply: Reply<Response>, toResponse: (result: CommandResult) => Response) {
    this.#reply = reply;
    this.#toResponse = toResponse;
  }

  onOutcome({ result, isResponseDropped }: ApplyOutcome): void {
    let response: Response;
    try {
      if (isResponseDropped) throw new ReplicaError("response-dropped");
      response = this.#toResponse(result);
    } catch (error) {
      this.#reply.fail(error);
      return;
    }
    this.#reply.respond(response);
  }

  onFailure(error: ReplicaError): void {
    this.#reply.fail(error);
  }
}

/** The outcome, if the command was carried out. */
export function expectResult<K extends CommandResult["kind"]>(
  result: CommandResult,
  kind: K,
): Extract<CommandResult, { kind: K }> {
  if (result.kind === "rejected") throw result.error;
  if (result.kind !== kind) throw new Error(`a ${kind} came out as ${result.kind}`);
  return result as Extract<CommandResult, { kind: K }>;
}

/** What comes after `key`, of which there is more. */
function after(range: KeyRange, key: ByteString): KeyRange {
  assert(range.kind === "interval", "there is more of a single key");
  return { ...range, from: `${key}\0` };
}

/** A txn of nothing but ranges takes no place in the log. One that contains a txn counts as a write, as in etcd. */
function isReadOnly(txn: TxnOperation): boolean {
  return txn.success.every(isRange) && txn.failure.every(isRange);
}

function isSerializable(txn: TxnOperation): boolean {
  return txn.success.every(isSerializableRange) && txn.failure.every(isSerializableRange);
}

function isRange(operation: Operation): boolean {
  return operation.kind === "range";
}

function isSerializableRange(operation: Operation): boolean {
  return operation.kind === "range" && operation.isSerializable;
}

/** A stream comes in key order as it is read: what would need all of it first is refused, in etcd's words. */
function checkStreamable(operation: RangeOperation): void {
  const { sortOrder, sortTarget } = operation;
  if (sortOrder === "descend" || (sortOrder === "ascend" && sortTarget !== "key")) {
    throw new ServerError(Status.UNIMPLEMENTED, "RangeStream does not support custom sort orders");
  }
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = operation;
  if ([minModRevision, maxModRevision, minCreateRevision, maxCreateRevision].some((revision) => revision !== 0)) {
    throw new ServerError(Status.UNIMPLEMENTED, "RangeStream does not support revision filters");
  }
}
