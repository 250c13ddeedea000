// The KV service. Writes are proposed to Raft, and reads are served from the local store.

import { ServerError, Status } from "nice-grpc-common";
import { assert } from "../../../lib/assert.ts";
import { asBuffer, type ByteString } from "../../../lib/bytes/byte-string.ts";
import { type Metrics, OutcomeDurations } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { hasDeletedRange } from "../../core/replica/describe-command.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { OutcomeWaiter } from "../../core/replica/proposals/table.ts";
import type { Replica } from "../../core/replica/replica.ts";
import {
  type DeleteRangeOperation,
  isSerializable,
  type Operation,
  type PutOperation,
  type RangeOperation,
  type TxnOperation,
} from "../../core/state/command.ts";
import { StateError } from "../../core/state/errors.ts";
import type { KeyRange } from "../../core/state/key-range.ts";
import { KeyValueBlocks, lastOf, sizeBytesOf } from "../../core/state/mvcc/key-value-blocks.ts";
import { ReadPin } from "../../core/state/mvcc/pinned-revisions.ts";
import { keyOfKeyValue } from "../../core/state/mvcc/record.ts";
import type { ApplyOutcome, CommandResult } from "../../core/state/outcome.ts";
import { keyValuesField, type RangeResult } from "../../core/state/range-read.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Caller } from "../auth/caller.ts";
import { HeldResponse } from "../held-response.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import {
  checkDeleteRangeRequest,
  checkPutRequest,
  checkRangeRequest,
  checkTxnLists,
  checkTxnWrites,
} from "./checks.ts";
import { kvWireDefinition, type WireRequest } from "./definitions.ts";
import type { Header } from "./header.ts";
import type { Reply } from "./interceptor.ts";
import type { RangeReads } from "./range-reads.ts";
import {
  encodeRangeStreamResponse,
  toDeleteRangeResponse,
  toPutResponse,
  toRangeResponse,
  toTxnResponse,
} from "./response-encoder.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface KvServiceOptions extends ServiceOptions {
  readonly reads: RangeReads;
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly maxTxnOps: number;
}

/** Number of keys in the first RangeStream chunk, as in etcd. The number doubles with each full chunk. */
const firstChunkKeys = 10;
/** Maximum size of the keys and values in a chunk, unless it has only one. gRPC clients accept 4 MiB by default. */
const maxChunkBytes = 1_000_000;
/** Replaces `maxChunkBytes` while memory is short, since a stream whose client does not read keeps its last chunk. */
const reducedChunkBytes = 32_000;
/** etcd reports duplicate keys before it authenticates. Larger txns are authenticated first, since the check sorts keys. */
const maxPreAuthTxnBytes = 16 * 1024;

export function createKvService(options: KvServiceOptions): BoundService {
  const { replica, header, interceptor } = options;
  const { range, readTxn } = createReads(options);
  const encodePut = (result: CommandResult): EncodedMessage => toPutResponse(header, expectResult(result, "put"));
  const toDeletionResponse = (result: CommandResult): EncodedMessage =>
    toDeleteRangeResponse(header, expectResult(result, "delete-range"));

  return bindService(kvWireDefinition, {
    range: interceptor.unaryCallback<WireRequest<RangeOperation>, EncodedMessage>(
      kvWireDefinition.range.path,
      ({ operation }, reply, context, caller) => range(operation, reply, context, caller),
      ({ operation }) => checkRangeRequest(operation),
    ),
    rangeStream: interceptor.stream(
      kvWireDefinition.rangeStream.path,
      // A sort target without an order sorts ascending, as in Range.
      ({ operation }, context, caller) =>
        operation.sortTarget === "key"
          ? stream(options, operation, context, caller)
          : streamSorted(options, operation, context, caller),
      ({ operation }) => {
        checkRangeRequest(operation);
        checkStreamable(operation);
      },
    ),
    put: interceptor.unaryCallback<WireRequest<PutOperation>, EncodedMessage>(
      kvWireDefinition.put.path,
      ({ operation, bytes }, reply, { peer }, { principal }) => {
        replica.submit(operation, bytes, new ReplyWaiter(reply, encodePut), principal, peer);
      },
      ({ operation }) => {
        replica.checkQuota(operation);
        checkPutRequest(operation);
      },
    ),
    deleteRange: interceptor.unaryCallback<WireRequest<DeleteRangeOperation>, EncodedMessage>(
      kvWireDefinition.deleteRange.path,
      ({ operation, bytes }, reply, { peer }, { principal }) => {
        replica.submit(operation, bytes, new ReplyWaiter(reply, toDeletionResponse), principal, peer);
      },
      ({ operation }) => checkDeleteRangeRequest(operation),
    ),
    txn: interceptor.unaryCallback<WireRequest<TxnOperation>, EncodedMessage>(
      kvWireDefinition.txn.path,
      (request, reply, context, caller) => {
        const { operation, bytes } = request;
        if (!isReadOnly(operation)) {
          if (bytes.length > maxPreAuthTxnBytes) checkTxnWrites(operation);
          const toResponse = (applied: CommandResult): EncodedMessage => {
            const result = expectResult(applied, "txn");
            request.hasDeletedRange = hasDeletedRange(operation, result);
            return toTxnResponse(header, result);
          };
          replica.submit(operation, bytes, new ReplyWaiter(reply, toResponse), caller.principal, context.peer);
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
    compact: interceptor.unary(kvWireDefinition.compact.path, async ({ operation, bytes }, _context, { principal }) => {
      const { result } = await replica.propose(operation, bytes, principal);
      const { compactions, mvcc } = replica.machine;
      const isCompacted = result.kind === "rejected" && result.error.code === "compacted";
      const wasPreempted = isCompacted && compactions.acceptPreempted(operation.revision);
      const revision = wasPreempted ? mvcc.currentRevision : expectResult(result, "compact").revision;
      if (operation.isPhysical) await replica.maintenance.waitForSweep(operation.revision);
      return toPutResponse(header, { kind: "put", revision, previous: undefined });
    }),
  });
}

/** Creates the handlers of Range and of read-only txns, which are served without a proposal. */
function createReads({ replica, header, reads, clock, metrics }: KvServiceOptions) {
  const { machine } = replica;
  const requestsOf = (type: string) => new OutcomeDurations(metrics, "etcd_server_request_duration_seconds", { type });
  const rangeRequests = requestsOf("Range");
  const readOnlyTxnRequests = requestsOf("ReadonlyTxn");
  const storeRanges = new OutcomeDurations(metrics, "etcd_server_range_duration_seconds");

  async function readTxn(operation: TxnOperation, context: CallContext, caller: Caller): Promise<EncodedMessage> {
    const startMs = clock.nowMs();
    let response: EncodedMessage | undefined;
    try {
      await (isSerializable(operation) ? replica.localBarrier() : replica.readBarrier());
      caller.check(operation);
      const pending = reads.run(machine.readTxn(operation), context);
      const result = await pending;
      if (pending instanceof Promise) caller.check(operation);
      response = toTxnResponse(header, result);
      return response;
    } finally {
      readOnlyTxnRequests.observe(response !== undefined, clock.nowMs() - startMs);
    }
  }

  /** Responds synchronously unless the read has to wait, which saves a get five promises. */
  function range(operation: RangeOperation, reply: Reply<EncodedMessage>, context: CallContext, caller: Caller): void {
    const startMs = clock.nowMs();
    let readStartMs: number | undefined;
    const observe = (isSuccess: boolean): void => {
      const endMs = clock.nowMs();
      rangeRequests.observe(isSuccess, endMs - startMs);
      if (readStartMs !== undefined) storeRanges.observe(isSuccess, endMs - readStartMs);
    };
    const fail = (error: unknown): void => {
      observe(false);
      reply.fail(error);
    };
    const respond = (result: RangeResult): void => {
      const response = toRangeResponse(header, result);
      observe(true);
      reply.respond(response);
    };
    const read = (nowMs: number): Promise<void> | void => {
      readStartMs = nowMs;
      const result = reads.run(machine.readRange(operation), context);
      if (!(result instanceof Promise)) return respond(result);
      return result.then((late) => {
        // A queued read may have restarted at a revision after the caller's permissions were revoked.
        caller.check(operation);
        respond(late);
      });
    };
    const readAfterBarrier = (): Promise<void> | void => {
      // Authorize again, because permissions may have been revoked while waiting.
      caller.check(operation);
      return read(clock.nowMs());
    };
    try {
      const barrier = barrierFor(replica, operation);
      const pending = barrier === undefined ? read(startMs) : barrier.then(readAfterBarrier);
      if (pending instanceof Promise) pending.catch(fail);
    } catch (error) {
      fail(error);
    }
  }

  return { range, readTxn };
}

/** Returns the barrier to await before reading. Throws ReplicaError if this member cannot serve the read. */
function barrierFor(replica: Replica, operation: RangeOperation): Promise<void> | undefined {
  if (replica.isLearner && !operation.isSerializable) throw new ReplicaError("not-for-learners");
  return operation.isSerializable ? replica.localBarrier() : replica.readBarrier();
}

/** Streams a range at a single revision. Each chunk is read only after the previous one has been sent. */
async function* stream(
  options: KvServiceOptions,
  operation: RangeOperation,
  context: CallContext,
  caller: Caller,
): AsyncIterable<EncodedMessage> {
  const barrier = barrierFor(options.replica, operation);
  if (barrier !== undefined) await barrier;
  const { machine } = options.replica;
  const headerRevision = machine.mvcc.currentRevision;
  const revision = machine.mvcc.resolveRevision(operation.revision);
  const pin = new ReadPin(machine.mvcc, revision);
  let hasStarted = false;
  try {
    for await (const chunk of streamAt(options, revision, pin, headerRevision, operation, context)) {
      // Authorize each chunk, because permissions may be revoked during a long stream.
      caller.check(operation);
      hasStarted = true;
      yield chunk;
    }
    return;
  } catch (error) {
    // The latest revision can be compacted only if a snapshot replaced the state or the read lost its pin. If nothing
    // has been sent yet, restart at the new revision.
    const isReplaced = error instanceof StateError && error.code === "compacted" && operation.revision <= 0;
    if (!isReplaced || hasStarted) throw error;
  } finally {
    pin.release();
  }
  yield* stream(options, operation, context, caller);
}

async function* streamAt(
  { replica, header, reads }: KvServiceOptions,
  revision: number,
  pin: ReadPin,
  headerRevision: number,
  operation: RangeOperation,
  context: CallContext,
): AsyncIterable<EncodedMessage> {
  const { machine } = replica;
  const { limit } = operation;
  let { generation } = machine.mvcc;
  const readPart = (range: KeyRange, part: Partial<RangeOperation>, isCounted: boolean) => {
    // The revision is no longer pinned if a snapshot was installed since the previous chunk.
    const isHeld = machine.mvcc.generation === generation && !pin.isRevoked;
    pin.hasProgressed = true;
    const readOptions = { isCounted, isPinned: isHeld, maxBytes: chunkBytesFor(context) };
    const read = machine.readRange({ ...operation, ...part, range, revision }, readOptions);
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
    const { hasMore, keyValues } = chunk;
    sent += keyValues.length;
    if (hasMore) rest = after(rest, keyOfKeyValue(lastOf(keyValues)));
    if (!hasMore || keyValues.length >= left) {
      const unsent = hasMore ? (await readPart(rest, { isCountOnly: true }, true)).count : 0;
      const count = isCountOnly ? chunk.count : sent + unsent;
      yield encodeRangeStreamResponse(header, keyValues, { ...chunk, count, revision: headerRevision });
      return;
    }
    yield encodeRangeStreamResponse(header, keyValues, undefined);
    if (keyValues.length === maxKeys) maxKeys *= 2;
  }
}

/** Streams a range that is not sorted by key. The whole range must be read before the first chunk is sent. */
async function* streamSorted(
  options: KvServiceOptions,
  operation: RangeOperation,
  context: CallContext,
  caller: Caller,
): AsyncIterable<EncodedMessage> {
  const barrier = barrierFor(options.replica, operation);
  if (barrier !== undefined) await barrier;
  const held = await readSorted(options, operation, context);
  try {
    caller.check(operation);
    for (let chunk = held.content.next(); chunk.done !== true; chunk = held.content.next()) {
      yield chunk.value;
      held.advance(chunk.value.sizeBytes);
    }
  } finally {
    held.release();
  }
}

async function readSorted(
  { replica, header, reads, clock }: KvServiceOptions,
  operation: RangeOperation,
  context: CallContext,
) {
  const result = await reads.run(replica.machine.readRange(operation), context);
  const holding = { sendQuota: context.sendQuota, signal: context.signal, clock };
  return new HeldResponse(chunksOf(header, result, context), sizeBytesOf(result.keyValues), holding);
}

function chunkBytesFor(context: CallContext): number {
  return context.sendQuota?.hasSpaceFor(maxChunkBytes) === false ? reducedChunkBytes : maxChunkBytes;
}

/** Splits a complete result into the messages of a RangeStream. */
function* chunksOf(header: Header, result: RangeResult, context: CallContext): Generator<EncodedMessage, void> {
  let maxKeys = firstChunkKeys;
  let maxBytes = chunkBytesFor(context);
  let chunk = new KeyValueBlocks(keyValuesField);
  for (const keyValue of result.keyValues) {
    const { length } = keyValue;
    if (chunk.length === maxKeys || !chunk.fits(length, maxBytes)) {
      yield encodeRangeStreamResponse(header, chunk, undefined);
      if (chunk.length === maxKeys) maxKeys *= 2;
      maxBytes = chunkBytesFor(context);
      chunk = new KeyValueBlocks(keyValuesField);
    }
    chunk.add({ bytes: asBuffer(keyValue), at: 0, length });
  }
  yield encodeRangeStreamResponse(header, chunk, result);
}

/** Sends the outcome of a proposal as the call's response. */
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

/** Returns `result` narrowed to `kind`. Throws its error if the state machine rejected the command. */
export function expectResult<K extends CommandResult["kind"]>(
  result: CommandResult,
  kind: K,
): Extract<CommandResult, { kind: K }> {
  if (result.kind === "rejected") throw result.error;
  if (result.kind !== kind) throw new Error(`unexpected command result: expected ${kind}, got ${result.kind}`);
  return result as Extract<CommandResult, { kind: K }>;
}

/** Returns the part of `range` after `key`. */
function after(range: KeyRange, key: ByteString): KeyRange {
  assert(range.kind === "interval", "a single-key range cannot have more results");
  return { ...range, from: `${key}\0` };
}

/** A txn that contains only ranges is not proposed to Raft. As in etcd, a nested txn counts as a write. */
function isReadOnly(txn: TxnOperation): boolean {
  return txn.success.every(isRange) && txn.failure.every(isRange);
}

function isRange(operation: Operation): boolean {
  return operation.kind === "range";
}

/** Rejects sort orders and revision filters that RangeStream does not support, with etcd's messages. */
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
