// Model-based test of prefix quotas. Three members apply the same random log and must agree with a model that recomputes
// the usage from all keys:
// - `prompt` finishes every command at once,
// - `slow` runs commands in tiny steps, lets incremental deletes lag, and crashes,
// - `lagging` skips entries and then installs a snapshot.
import assert from "node:assert/strict";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Command, Compare, Operation, TxnOperation } from "../../../../server/core/state/command.ts";
import type { ApplyOutcome } from "../../../../server/core/state/outcome.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { createMemoryImage, type MemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { tableNames } from "../../../../server/core/storage/tables.ts";
import { isInRange } from "./naive-store.ts";
import { longKeys, RandomCommands, shortKeys } from "./random-commands.ts";

type Keys = Map<string, { readonly value: Uint8Array; readonly lease: bigint }>;
type Write = Extract<Operation, { kind: "put" | "delete-range" }>;

interface ModelQuota {
  maxKeys: number;
  maxBytes: number;
  countFrom: string | undefined;
}

const prefixes = ["", "\0", "a", "a\0", "aa", "a".repeat(901), "b", "b/", "key", "\xff", "\xff\xff"];
const tinySteps = { incrementalDeleteThreshold: 2, stepRows: 3, turnSteps: 1, maxEventsKept: 3 };
const never: Compare = { range: { kind: "key", key: "a" }, result: "less", operand: { target: "version", number: 0 } };

/** The random txns have no comparison, or one that never holds. */
const writesOf = (operation: Operation): Write[] => {
  if (operation.kind !== "txn") return operation.kind === "put" || operation.kind === "delete-range" ? [operation] : [];
  return (operation.compares.length === 0 ? operation.success : operation.failure).flatMap(writesOf);
};

function usageOf(keys: Keys, prefix: string, countFrom?: string): { keys: number; bytes: number } {
  const counted = [...keys].filter(([key]) => key.startsWith(prefix) && (countFrom === undefined || key < countFrom));
  return { keys: counted.length, bytes: counted.reduce((sum, [key, { value }]) => sum + key.length + value.length, 0) };
}

class Model {
  keys: Keys = new Map();
  readonly quotas = new Map<string, ModelQuota>();
  readonly #leases = new Set<bigint>();

  /** Returns "applied" or "rejected", or "quota-exceeded". */
  apply(command: Command, initialOf: (prefix: string) => { keys: number; bytes: number }): string {
    if (command.kind === "quota-set") {
      const { prefix, maxKeys, maxBytes } = command;
      if (maxKeys === 0 && maxBytes === 0) this.quotas.delete(prefix);
      else this.quotas.set(prefix, { countFrom: prefix, ...this.quotas.get(prefix), maxKeys, maxBytes });
    } else if (command.kind === "quota-count") {
      const quota = this.quotas.get(command.prefix);
      const from = quota?.countFrom;
      if (quota === undefined || from === undefined) return "applied";
      const rest = [...this.keys.keys()].filter((key) => key.startsWith(command.prefix) && key >= from).sort();
      quota.countFrom = rest.length < command.maxKeys ? undefined : `${rest[command.maxKeys - 1]}\0`;
    } else if (command.kind === "lease-grant") {
      if (this.#leases.has(command.id)) return "rejected";
      this.#leases.add(command.id);
    } else if (command.kind === "lease-revoke") {
      if (!this.#leases.delete(command.id)) return "rejected";
      this.keys = new Map([...this.keys].filter(([, { lease }]) => lease !== command.id));
    } else return this.#write(writesOf(command as Operation), initialOf);
    return "applied";
  }

  #write(writes: readonly Write[], initialOf: (prefix: string) => { keys: number; bytes: number }): string {
    const keys = new Map(this.keys);
    for (const write of writes) {
      if (write.kind === "delete-range") {
        for (const key of keys.keys()) if (isInRange(write.range, key)) keys.delete(key);
        continue;
      }
      const { key, value, lease, ignoresValue, ignoresLease } = write;
      if ((lease !== 0n && !this.#leases.has(lease)) || ((ignoresValue || ignoresLease) && !this.keys.has(key)))
        return "rejected";
      const old = keys.get(key);
      keys.set(key, { value: (ignoresValue && old?.value) || value, lease: ignoresLease ? (old?.lease ?? 0n) : lease });
    }
    for (const [prefix, quota] of this.quotas) {
      if (quota.countFrom !== undefined) continue;
      const [before, after] = [usageOf(this.keys, prefix), usageOf(keys, prefix)];
      const isMove = this.#isMove(prefix, writes);
      const exceeds = (resource: "keys" | "bytes", limit: number, minReserve: number): boolean => {
        const reserve = Math.max(Math.floor(limit / 10), minReserve);
        const ceiling = isMove ? Math.max(limit, initialOf(prefix)[resource]) + reserve : limit;
        return limit > 0 && after[resource] > before[resource] && after[resource] > ceiling;
      };
      if (exceeds("keys", quota.maxKeys, 16) || exceeds("bytes", quota.maxBytes, 16_384)) return "quota-exceeded";
    }
    this.keys = keys;
    return "applied";
  }

  #isMove(prefix: string, writes: readonly Write[]): boolean {
    const puts = writes.filter((put) => put.kind === "put").filter((put) => !put.ignoresValue);
    return writes.some((write) => {
      if (write.kind !== "delete-range" || write.range.kind !== "key" || !write.range.key.startsWith(prefix))
        return false;
      const old = this.keys.get(write.range.key);
      return (
        old?.lease === 0n && puts.some((put) => put.key.startsWith(prefix) && !Buffer.compare(put.value, old.value))
      );
    });
  }
}

function verdictOf({ result }: ApplyOutcome): string {
  if (result.kind !== "rejected") return "applied";
  return result.error.code === "quota-exceeded" ? result.error.code : "rejected";
}

function open(image: MemoryImage, options?: typeof tinySteps) {
  const backend = new BufferedBackend(new MemoryStore({ image, schedule: (commit) => setImmediate(commit) }));
  return { image, backend, machine: new StateMachine(backend, options) };
}

export class QuotaChecker {
  /** How often each interesting case occurred, so that the test can show that it reaches them. */
  readonly seen = { exceeded: 0, appliedDuringDelete: 0, writtenDuringCount: 0, crashes: 0, snapshots: 0 };
  readonly #random: SeededRandom;
  readonly #commands: RandomCommands;
  readonly #model = new Model();
  readonly #log: { readonly command: Command; readonly verdict: string }[] = [];
  /** Commands to apply before the next random one. */
  readonly #planned: Command[] = [];
  readonly #prompt = open(createMemoryImage());
  readonly #lagging = open(createMemoryImage());
  #slow = open(createMemoryImage(), tinySteps);

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#commands = new RandomCommands(random.fork("commands"), [...shortKeys, ...longKeys.slice(0, 4)]);
  }

  #operation(depth: number): Operation {
    const kind = this.#random.below(10);
    if (kind < 6) return this.#commands.put();
    return kind < 9 || depth === 2 ? this.#commands.deleteRange() : this.#txn(depth + 1);
  }

  #txn(depth: number): TxnOperation {
    const operations = (): Operation[] => Array.from({ length: this.#random.below(5) }, () => this.#operation(depth));
    const compares = this.#random.below(3) === 0 ? [never] : [];
    return { kind: "txn", compares, success: operations(), failure: operations() };
  }

  #command(): Command {
    const random = this.#random;
    const prefix = prefixes[random.below(prefixes.length)]!;
    const kind = random.below(100);
    if (kind < 1) {
      // Writes to a full store, next to a delete that makes room for them.
      const range = { kind: "interval", from: "a\x01", to: undefined } as const;
      this.#planned.push(
        { kind: "quota-set", prefix: "", maxKeys: this.#model.keys.size, maxBytes: 0 },
        { kind: "quota-count", prefix: "", maxKeys: 100 },
        { kind: "delete-range", range, wantsPrevious: false },
        ...["\0", "\0\0", "a", "a\0"].map((key) => ({ ...this.#commands.put(), key, lease: 0n })),
        { kind: "quota-set", prefix: "", maxKeys: 0, maxBytes: 0 },
      );
    }
    if (kind < 52) return this.#commands.put();
    if (kind < 56) return this.#commands.deleteRange();
    if (kind < 60) {
      const from = this.#commands.key();
      return { kind: "delete-range", range: { kind: "interval", from, to: undefined }, wantsPrevious: false };
    }
    if (kind < 78) return this.#txn(0);
    if (kind < 84) return { kind: "lease-grant", id: this.#commands.lease() || 2n, ttlSeconds: 10 };
    if (kind < 87) return { kind: "lease-revoke", id: this.#commands.lease() || 2n, expiry: undefined };
    if (kind < 96) return { kind: "quota-count", prefix, maxKeys: 1 + random.below(3) };
    // Limits near the usage make most writes borderline.
    const { keys, bytes } = usageOf(this.#model.keys, prefix);
    const limit = (used: number, spread: number): number =>
      random.below(3) > 0 ? 0 : Math.max(1, used + random.below(3 * spread) - spread);
    return { kind: "quota-set", prefix, maxKeys: limit(keys, 2), maxBytes: limit(bytes, 100) };
  }

  async step(): Promise<void> {
    const command = this.#planned.shift() ?? this.#command();
    const { machine } = this.#prompt;
    const verdict = this.#model.apply(command, (prefix) => {
      const { keys, bytes, maxKeys, maxBytes, initial } = machine.quotas.get(prefix)!;
      const isWithin = keys <= (maxKeys || keys) && bytes <= (maxBytes || bytes);
      return isWithin ? { keys: 0, bytes: 0 } : initial;
    });
    const index = this.#log.push({ command, verdict });
    if (verdict === "quota-exceeded") this.seen.exceeded++;
    if (command.kind === "put" && machine.quotas.covering(command.key).some(({ countFrom }) => countFrom !== undefined))
      this.seen.writtenDuringCount++;
    assert.equal(verdictOf(machine.apply(index, 1, command)), verdict, `entry ${index}: ${command.kind}`);
    const expected = [...this.#model.quotas]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([prefix, quota]) => ({ prefix, ...quota, ...usageOf(this.#model.keys, prefix, quota.countFrom) }));
    const actual = machine.quotas.list().map(({ initial: _, ...quota }) => quota);
    assert.deepEqual(actual, expected, `usage after entry ${index}`);

    this.#applySlowly(index);
    const event = this.#random.below(200);
    if (event < 3) await this.#flushSlow();
    else if (event < 5) await this.#crashSlow();
    else if (event < 6) this.#installSnapshot();
    if (this.#lagging.machine.appliedIndex === index - 1 && event < 195)
      assert.equal(
        verdictOf(this.#lagging.machine.apply(index, 1, command)),
        verdict,
        `entry ${index} after a snapshot`,
      );
    for (const { machine: other } of [this.#slow, this.#lagging]) {
      if (other.isAtCommandBoundary && other.appliedIndex === index)
        assert.deepEqual(other.quotas.list(), machine.quotas.list(), `members differ after entry ${index}`);
    }
  }

  #applySlowly(index: number): void {
    const { machine } = this.#slow;
    const { command, verdict } = this.#log[index - 1]!;
    if (!machine.isAtCommandBoundary && this.#random.below(2) === 0) machine.stepDeletion();
    let begun = machine.begin(index, 1, command);
    while (begun === "blocked") {
      machine.stepDeletion();
      begun = machine.begin(index, 1, command);
    }
    while (begun === "stepping") begun = machine.step() ?? begun;
    if (begun !== "deleting" && !machine.isAtCommandBoundary) this.seen.appliedDuringDelete++;
    assert.equal(typeof begun === "string" ? "applied" : verdictOf(begun), verdict, `entry ${index} in steps`);
  }

  #finishDeletion(): void {
    while (!this.#slow.machine.isAtCommandBoundary) this.#slow.machine.stepDeletion();
  }

  async #flushSlow(): Promise<void> {
    this.#finishDeletion();
    await this.#slow.backend.flush(() => this.#slow.machine.recordPosition());
  }

  async #crashSlow(): Promise<void> {
    this.seen.crashes++;
    await this.#slow.backend.close();
    this.#slow = open(this.#slow.image, tinySteps);
    for (let index = this.#slow.machine.appliedIndex + 1; index <= this.#log.length; index++) this.#applySlowly(index);
  }

  #installSnapshot(): void {
    this.seen.snapshots++;
    const { backend, machine } = this.#lagging;
    // Compaction keeps the copy small.
    const { mvcc } = this.#prompt.machine;
    if (mvcc.currentRevision > mvcc.compactRevision) mvcc.compact(mvcc.currentRevision);
    while (!mvcc.sweep(1000));
    this.#prompt.machine.recordPosition();
    for (const table of tableNames) {
      for (const { key } of [...backend.scan(table, "", undefined)]) backend.remove(table, key);
      for (const { key, value } of this.#prompt.backend.scan(table, "", undefined)) backend.insert(table, key, value);
    }
    machine.reload();
  }
}
