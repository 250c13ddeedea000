// Runs the same random commands and reads against the state machine and the naive store, interleaved with physical
// compactions, flushes and crashes, and asserts that they agree at every step. The watch model test builds on it.
import assert from "node:assert/strict";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { KeyValue } from "../../../../proto/gen/mvccpb/kv.ts";
import type { Command } from "../../../../server/core/state/command.ts";
import { StateError } from "../../../../server/core/state/errors.ts";
import type { EventBatch } from "../../../../server/core/state/mvcc/events.ts";
import type { MvccPosition } from "../../../../server/core/state/mvcc/position.ts";
import type { CommandResult, OperationResult } from "../../../../server/core/state/outcome.ts";
import type { RangeRead } from "../../../../server/core/state/range-read.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import type { Backend } from "../../../../server/core/storage/backend.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { createMemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import type { tableNames } from "../../../../server/core/storage/tables.ts";
import { finish, readAll } from "./finish.ts";
import { NaiveError, type NaiveResult, NaiveStore, type NaiveVersion } from "./naive-store.ts";
import { RandomCommands } from "./random-commands.ts";

/** Hooks for the watch model test. */
export interface CheckerObserver {
  onEvents(batch: EventBatch): void;
  /** Called after a crash, once a new state machine has replayed the log. */
  onRestart(machine: StateMachine): void;
  /** Must release all pinned revisions, because a full physical compaction follows. */
  letGo(): void;
}

interface OpenRead {
  readonly read: RangeRead;
  readonly expected: NaiveResult;
}

interface OpenDeletion {
  readonly command: Command;
  readonly expected: string;
  readonly untold: EventBatch[];
}

/** Tiny limits, so that most operations run incrementally. */
const steps = { incrementalDeleteThreshold: 2, stepRows: 3, turnSteps: 1, maxEventsKept: 3 };

export class StoreChecker {
  readonly random: SeededRandom;
  readonly model = new NaiveStore();
  readonly commands: RandomCommands;
  machine: StateMachine;
  observer: CheckerObserver | undefined;
  readonly #image = createMemoryImage();
  #backend: Backend;
  #index = 0;
  /** Commands since the last flush, which are replayed after a crash. */
  #unflushed: { readonly command: Command; readonly result: string }[] = [];
  #reads: OpenRead[] = [];
  #deletion: OpenDeletion | undefined;

  constructor(random: SeededRandom, keys?: readonly string[]) {
    this.random = random;
    this.commands = new RandomCommands(random.fork("commands"), keys);
    this.#backend = this.#openBackend();
    this.machine = new StateMachine(this.#backend, steps);
  }

  #openBackend(): Backend {
    return new BufferedBackend(new MemoryStore({ image: this.#image, schedule: (commit) => setImmediate(commit) }));
  }

  /** Runs one random operation. */
  async step(): Promise<void> {
    const kind = this.random.below(1000);
    if (kind < 700) this.applyOne(this.commands.command(this.model.revision, this.model.compactRevision));
    else if (kind < 850) this.#readOnce();
    else if (kind < 875) this.#beginRead();
    else if (kind < 880) this.#stepDeletion();
    else if (kind < 950) this.#stepReads();
    else if (kind < 990) this.sweep();
    else if (kind < 996) await this.flush();
    else if (kind < 999) this.compactToNow();
    else await this.crash();
  }

  applyOne(command: Command): void {
    let begun = this.machine.begin(this.#index + 1, 1, command);
    if (begun === "blocked") {
      this.#endDeletion();
      begun = this.machine.begin(this.#index + 1, 1, command);
    }
    // Readers must not see a partially applied command.
    while (begun === "stepping") {
      if (this.random.below(4) === 0) this.#readOnce();
      begun = this.machine.step() ?? begun;
    }
    this.#index++;
    const expected = textOfNaive(this.model.apply(command));
    this.#unflushed.push({ command, result: expected });
    if (begun === "deleting") this.#deletion = { command, expected, untold: [] };
    else {
      assert(typeof begun !== "string", begun as string);
      assert.equal(textOfResult(begun.result), expected, describe(command));
      if (begun.events !== undefined) this.#tell(begun.events);
    }
    assert.equal(this.machine.mvcc.currentRevision, this.model.revision);
    assert.equal(this.machine.mvcc.compactRevision, this.model.compactRevision);
  }

  #tell(batch: EventBatch): void {
    if (this.#deletion === undefined) this.observer?.onEvents(batch);
    else this.#deletion.untold.push(batch);
  }

  /** Runs one step of the incremental delete in progress. */
  #stepDeletion(): void {
    if (this.#deletion === undefined) return;
    const { command, expected, untold } = this.#deletion;
    const outcome = this.machine.stepDeletion();
    if (outcome === undefined) return;
    this.#deletion = undefined;
    assert.equal(textOfResult(outcome.result), expected, describe(command));
    for (const batch of [outcome.events as EventBatch, ...untold]) this.#tell(batch);
  }

  #endDeletion(): undefined {
    while (this.#deletion !== undefined) this.#stepDeletion();
  }

  #apply(command: Command): string {
    const { result, events } = this.machine.apply(++this.#index, 1, command);
    if (events !== undefined) this.observer?.onEvents(events);
    return textOfResult(result);
  }

  #readOnce(): void {
    const operation = this.commands.rangeOperation(this.model.revision, this.model.compactRevision);
    const actual = outcomeOf(() => textOfResult({ kind: "range", ...readAll(this.machine.readRange(operation)) }));
    const expected = outcomeOf(() => textOfNaive(this.model.read(operation)));
    assert.equal(actual, expected, describe(operation));
  }

  /** Starts an incremental read, whose steps interleave with other operations. */
  #beginRead(): void {
    const operation = this.commands.rangeOperation(this.model.revision, this.model.compactRevision);
    const actual = outcomeOf(() => this.machine.readRange(operation));
    const expected = outcomeOf(() => this.model.read(operation));
    assert.equal(typeof actual, typeof expected, describe(operation));
    if (typeof actual === "string" || typeof expected === "string") return;
    actual.pin();
    this.#reads.push({ read: actual, expected });
  }

  #stepReads(): void {
    this.#reads = this.#reads.filter(({ read, expected }) => {
      const result = read.step(1 + this.random.below(4));
      if (result === undefined) return true;
      assert.equal(textOfResult({ kind: "range", ...result }), textOfNaive(expected));
      return false;
    });
  }

  sweep(): void {
    this.#endDeletion();
    const positionOf = ({ sweptRevision, sweptSub }: MvccPosition): number => sweptRevision * 1000 + sweptSub;
    const before = positionOf(this.machine.mvcc.position);
    const isDone = this.machine.mvcc.sweep(1 + this.random.below(12));
    const after = positionOf(this.machine.mvcc.position);
    const isHeld = this.#reads.length > 0 || this.observer !== undefined;
    const isRight = isDone ? isHeld || after >= this.model.compactRevision * 1000 : after >= before;
    assert(isRight, `swept to ${before}, then ${after}`);
  }

  /** Finishes the open reads, which unpins their revisions. */
  #endReads(): void {
    this.observer?.letGo();
    while (this.#reads.length > 0) this.#stepReads();
  }

  /** Compacts to the latest revision, which is often a delete, and checks the remaining rows. */
  compactToNow(): void {
    if (this.random.below(2) === 0) this.applyOne(this.commands.deleteRange());
    this.applyOne({ kind: "compact", revision: this.model.revision, isPhysical: false });
    this.#endReads();
    while (!this.machine.mvcc.sweep(1 + this.random.below(50)));
    this.#compareRowCounts();
  }

  async flush(): Promise<void> {
    let sealed = 0;
    const waitForCommandBoundary = (): undefined => this.#endDeletion();
    const flushing = this.#backend.flush(() => {
      this.machine.recordPosition();
      sealed = this.#unflushed.length;
    }, waitForCommandBoundary);
    // Apply commands while the flush is running.
    const count = this.random.below(20);
    for (let i = 0; i < count; i++) {
      this.applyOne(this.commands.command(this.model.revision, this.model.compactRevision));
      if (i % 5 === 0) await undefined;
    }
    await flushing;
    this.#unflushed = this.#unflushed.slice(sealed);
  }

  /** Restarts without flushing and replays the log since the last flush. */
  async crash(): Promise<void> {
    await this.#backend.close();
    this.#backend = this.#openBackend();
    this.machine = new StateMachine(this.#backend, steps);
    this.#reads = [];
    this.#deletion = undefined;
    this.#index = this.machine.appliedIndex;
    const observer = this.observer;
    this.observer = undefined;
    for (const { command, result } of this.#unflushed) assert.equal(this.#apply(command), result, "a repeated command");
    this.observer = observer;
    assert.equal(this.machine.mvcc.currentRevision, this.model.revision);
    observer?.onRestart(this.machine);
  }

  /** Compares every key at every readable revision, the leases, and the rows left by physical compaction. */
  finish(): void {
    this.#endDeletion();
    this.#endReads();
    while (!this.machine.mvcc.sweep(500));
    const everything = { kind: "interval", from: "\0", to: undefined } as const;
    const newest = this.model.revision;
    const oldest = Math.max(1, this.model.compactRevision, newest - 200);
    for (let revision = oldest; revision <= newest; revision++) {
      const scan = this.machine.mvcc.scan(everything, revision, { limit: 0, isCounted: true });
      while (!scan.step(100));
      const actual = scan.versions.map((version) => textOfKeyValue(this.machine.mvcc.keyValueOf(version)));
      assert.deepEqual(actual, this.model.at(revision, everything).map(textOfVersion), `at revision ${revision}`);
    }
    this.#compareLeases();
    this.#compareRowCounts();
  }

  #compareLeases(): void {
    const leases = [...this.machine.leases.list()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const expected = [...this.model.leases].sort(([a], [b]) => (a < b ? -1 : 1));
    assert.deepEqual(
      leases.map(({ id, ttlSeconds, remainingTtlSeconds }) => [id, ttlSeconds, remainingTtlSeconds]),
      expected.map(([id, { ttlSeconds, remainingSeconds }]) => [id, ttlSeconds, remainingSeconds]),
    );
    for (const { id } of leases) {
      const keys = finish((budget) => this.machine.leases.keysOf(id, budget));
      assert.deepEqual(keys, this.model.keysOfLease(id));
    }
  }

  /** Asserts that physical compaction left no unreachable rows. */
  #compareRowCounts(): void {
    const { model } = this;
    const live = model.at(model.revision, { kind: "interval", from: "", to: undefined });
    const compacted = Math.max(0, model.compactRevision);
    const kept = new Map(model.at(compacted, { kind: "interval", from: "", to: undefined }).map((v) => [v.key, v]));
    const after = model.events.filter(({ revision }) => revision > compacted);
    // Deletes at the compact revision are kept until the next compaction, because a watch may start there.
    const tombstones = model.events.filter(({ revision, version }) => revision === compacted && version === undefined);
    const rows = (table: (typeof tableNames)[number]): number => [...this.#backend.scan(table, "", undefined)].length;
    assert.equal(rows("current") + rows("longCurrent"), live.length, "current rows");
    assert.equal(rows("events"), kept.size + tombstones.length + after.length, "event rows");
    const superseded = new Set(
      after.filter((e) => model.before(e.revision, e.key)).map((e) => `${e.key} ${e.revision}`),
    );
    assert.equal(rows("history") + rows("longHistory"), superseded.size, "history rows");
    const longNeeded = new Set<string>();
    for (const key of [
      ...live.map((v) => v.key),
      ...[...superseded].map((text) => text.slice(0, text.lastIndexOf(" "))),
    ])
      for (let at = 900; at < key.length; at += 900) longNeeded.add(key.slice(0, at));
    assert.equal(rows("prefixes"), longNeeded.size, "prefix rows");
    assert.equal(rows("prefixParents"), longNeeded.size, "prefix parent rows");
  }
}

/** Returns the function's result, or the code of the expected error that it threw. */
function outcomeOf<T>(body: () => T): T | string {
  try {
    return body();
  } catch (error) {
    if (error instanceof StateError || error instanceof NaiveError) return error.code;
    throw error;
  }
}

const hexOf = (text: string): string => Buffer.from(text, "latin1").toString("hex");

export function textOfVersion(version: NaiveVersion): string {
  const { key, value, createRevision, modRevision, lease } = version;
  const keyText = key.length > 40 ? `${hexOf(key.slice(0, 20))}..${hexOf(key.slice(-20))}(${key.length})` : hexOf(key);
  return `${keyText}=${hexOf(value)} c${createRevision} m${modRevision} v${version.version} l${lease}`;
}

export function textOfKeyValue(bytes: Uint8Array): string {
  const kv = KeyValue.decode(bytes);
  return textOfVersion({
    key: Buffer.from(kv.key).toString("latin1"),
    value: Buffer.from(kv.value).toString("latin1"),
    createRevision: Number(kv.createRevision),
    modRevision: Number(kv.modRevision),
    version: Number(kv.version),
    lease: kv.lease,
  });
}

function textOfResult(result: CommandResult | OperationResult): string {
  switch (result.kind) {
    case "rejected":
      return `rejected ${result.error.code}`;
    case "put":
      return `put @${result.revision} was ${result.previous === undefined ? "nothing" : textOfKeyValue(result.previous)}`;
    case "delete-range":
      return `deleted ${result.deleted} @${result.revision} [${[...result.previous].map(textOfKeyValue).join(", ")}]`;
    case "range": {
      const { revision, count, hasMore, keyValues } = result;
      return `range @${revision} of ${count}${hasMore ? "+" : ""} [${[...keyValues].map(textOfKeyValue).join(", ")}]`;
    }
    case "txn":
      return `txn @${result.revision} ${result.succeeded} {${result.results.map(textOfResult).join("; ")}}`;
    case "compact":
    case "lease-grant":
    case "lease-revoke":
      return `${result.kind} @${result.revision}`;
    default:
      return result.kind;
  }
}

function textOfNaive(result: NaiveResult): string {
  switch (result.kind) {
    case "rejected":
      return `rejected ${result.code}`;
    case "put":
      return `put @${result.revision} was ${result.previous === undefined ? "nothing" : textOfVersion(result.previous)}`;
    case "delete-range":
      return `deleted ${result.deleted} @${result.revision} [${result.previous.map(textOfVersion).join(", ")}]`;
    case "range": {
      const { revision, count, hasMore, keyValues } = result;
      return `range @${revision} of ${count}${hasMore ? "+" : ""} [${keyValues.map(textOfVersion).join(", ")}]`;
    }
    case "txn":
      return `txn @${result.revision} ${result.succeeded} {${result.results.map(textOfNaive).join("; ")}}`;
    case "lease-checkpoint":
      return result.kind;
    default:
      return `${result.kind} @${result.revision}`;
  }
}

function describe(operation: object): string {
  return JSON.stringify(operation, (_, value: unknown) => {
    if (typeof value === "bigint") return String(value);
    if (typeof value === "string" && value.length > 60) return `${value.slice(0, 20)}...(${value.length})`;
    return value instanceof Uint8Array || (value as { type?: string })?.type === "Buffer" ? "bytes" : value;
  });
}
