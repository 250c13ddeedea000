// Model-based test of watches that start below the compact revision. Such a watch must receive every event or be cancelled.
// It must be cancelled below a client's compaction, and must not be if it has missed nothing and the summary has room.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Command } from "../../../../server/core/state/command.ts";
import type { KeyRange } from "../../../../server/core/state/key-range.ts";
import type { WatchStream } from "../../../../server/core/watch/watch-stream.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { isInRange, NaiveStore } from "../state/naive-store.ts";
import { putOf } from "../state/store-bench.ts";
import { prefixRange, type Resume, ResumeBench } from "./resume-bench.ts";

const summaryKeys = ["compactedDeletes", "compactedDeletesState"];
const directories = ["", "a/", "a/b/", "a/c/", "ab/", "b:", "\0", "\xff\xff"];
const names = ["", "\0", "1", "2", "2/x", "m", "z", "\xff"];
/** Their keys are longer than the summary keeps, and than a table key. */
const longDirectories = ["l".repeat(254), `${"l".repeat(300)}/`, `${"m".repeat(1000)}/`];

class CompactionChecker {
  readonly counts = { survived: 0, redelivered: 0, cancelled: 0 };
  readonly #random: SeededRandom;
  /** Undefined if it is never reached. */
  readonly #maxSummaryBytes: number | undefined;
  readonly #directories: readonly string[];
  readonly #model = new NaiveStore();
  #bench: ResumeBench;
  /** Stays behind, with a summary of its own, until it gets a snapshot. */
  #spare: ResumeBench;
  #unflushed: Command[] = [];
  readonly #open: { readonly request: Resume; readonly stream: WatchStream; readonly clientRevision: number }[] = [];
  /** The compact revisions since the open watches began. */
  #compactRevisions: number[] = [];
  #clientRevision = 0;
  /** Below it, the summary may have been lost. */
  #unknownRevision = 0;
  #unpin: (() => void) | undefined;

  constructor(random: SeededRandom, maxSummaryBytes: number | undefined) {
    this.#random = random;
    this.#maxSummaryBytes = maxSummaryBytes;
    this.#directories = maxSummaryBytes === undefined ? directories : [...directories, ...longDirectories];
    this.#bench = new ResumeBench(maxSummaryBytes);
    this.#spare = new ResumeBench(maxSummaryBytes);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  #key(): string {
    return this.#pick(this.#directories) + this.#pick(names) || "\0";
  }

  #range(): KeyRange {
    const kind = this.#random.below(4);
    if (kind === 0) return { kind: "key", key: this.#key() };
    if (kind < 3) return prefixRange(kind === 1 ? this.#key() : this.#pick(this.#directories));
    const [from, to] = [this.#key(), this.#key()].sort() as [string, string];
    return { kind: "interval", from, to: from === to ? undefined : to };
  }

  #apply(command: Command): void {
    this.#model.apply(command);
    this.#bench.apply(command);
    this.#unflushed.push(command);
  }

  async step(): Promise<void> {
    const kind = this.#random.below(1000);
    const { mvcc } = this.#bench.machine;
    if (kind < 300) this.#apply(this.#write());
    else if (kind < 380) this.#compact(this.#random.below(25) === 0);
    else if (kind < 390) this.#changeUnwatched();
    else if (kind < 500) mvcc.sweep(1 + this.#random.below(8));
    else if (kind < 750) this.#begin();
    else if (kind < 850) this.#bench.hub.catchUp();
    else if (kind < 950) this.#endAll();
    else if (kind < 960) {
      this.#unpin?.();
      this.#unpin = this.#unpin === undefined ? mvcc.pin(mvcc.currentRevision, () => undefined) : undefined;
    } else if (kind < 980) await this.#flush();
    else if (kind < 990) await this.#crash();
    else if (kind < 996) await this.#moveToSpare();
    else await this.#rollBackAndUpgrade();
  }

  #write(): Command {
    const key = this.#key();
    const remove = (range: KeyRange) => ({ kind: "delete-range", range, wantsPrevious: false }) as const;
    const kind = this.#random.below(20);
    if (kind < 10) return putOf(key);
    if (kind < 15) return remove({ kind: "key", key });
    if (kind < 16) return remove(prefixRange(key));
    // The state machine permits several writes of a key in one revision.
    const success = [key, key, this.#key()].map((key) =>
      this.#random.below(3) > 0 ? putOf(key) : remove({ kind: "key", key }),
    );
    return { kind: "txn", compares: [], success: success.slice(this.#random.below(2)), failure: [] };
  }

  /** No check runs meanwhile, so only physical compaction sees these deletes. */
  #changeUnwatched(): void {
    for (let count = 0; count < 20; count++) this.#apply(this.#write());
    this.#compact(false);
    while (!this.#bench.machine.mvcc.sweep(8));
  }

  /** A client's compaction may be rejected, because an automatic one has preempted it. */
  #compact(isClient: boolean): void {
    const revision = Math.max(1, this.#model.revision - this.#random.below(isClient ? 30 : 5));
    const reason = this.#pick(["retention", "quota", "schedule"] as const);
    if (isClient) this.#clientRevision = Math.max(this.#clientRevision, revision);
    this.#apply({ kind: "compact", revision, isPhysical: false, ...(!isClient && { reason }) });
    this.#compactRevisions.push(this.#model.compactRevision);
  }

  /** Most watches start right at or after an event of their range, where an error by one revision would show. */
  #begin(): void {
    const range = this.#range();
    const event = this.#model.events.filter(({ key }) => isInRange(range, key)).at(-1 - this.#random.below(2));
    const recent = this.#model.revision - this.#random.below(40);
    const start = this.#random.below(4) === 0 ? recent : (event?.revision ?? recent) + this.#random.below(2);
    const request = {
      range,
      startRevision: Math.max(1, start),
      wantsPuts: this.#random.below(8) > 0,
      wantsDeletes: this.#random.below(8) > 0,
      wantsPrevious: this.#random.below(4) === 0,
    };
    this.#open.push({ request, stream: this.#bench.begin(request), clientRevision: this.#clientRevision });
  }

  #endAll(): void {
    const { events, compactRevision } = this.#model;
    for (const { request, stream, clientRevision } of this.#open.splice(0)) {
      const { range, startRevision, wantsPuts, wantsDeletes } = request;
      const inRange = events.filter(({ revision, key }) => revision >= startRevision && isInRange(range, key));
      const wanted = inRange.filter(({ version }) => (version === undefined ? wantsDeletes : wantsPuts));
      const expected = wanted.map(({ revision, key, version }) => `${revision} ${version ? "put" : "delete"} ${key}`);
      const { events: received, isCancelled } = this.#bench.end(stream);
      const what = `${JSON.stringify(request)}, compacted to ${compactRevision}`;
      const isQuiet = inRange.every(({ revision }) => revision > compactRevision);
      if (startRevision < clientRevision) assert(isCancelled, `a client's compaction did not cancel ${what}`);
      if (isCancelled) {
        const isExact =
          this.#maxSummaryBytes === undefined && startRevision >= Math.max(this.#clientRevision, this.#unknownRevision);
        assert(startRevision < compactRevision && !(isExact && isQuiet), `cancelled needlessly: ${what}`);
        this.counts.cancelled++;
      }
      // As in etcd, a watch at the compact revision itself lacks the puts that their own transaction overwrote.
      const isAtCompaction =
        this.#compactRevisions.includes(startRevision) && new Set(inRange.map(nameOf)).size < inRange.length;
      if (isAtCompaction) continue;
      assert.deepEqual(received, isCancelled ? expected.slice(0, received.length) : expected, what);
      if (!isCancelled && startRevision < compactRevision) this.counts[isQuiet ? "survived" : "redelivered"]++;
    }
    const { bytes } = this.#bench.machine.mvcc.compactedDeletes;
    // One step adds at most a mark for each key, and each can split another.
    assert(bytes <= (this.#maxSummaryBytes ?? Number.POSITIVE_INFINITY) + 16_384, `the summary takes ${bytes} bytes`);
    this.#compactRevisions = [compactRevision];
  }

  async #flush(): Promise<void> {
    await this.#bench.flush();
    this.#unflushed = [];
  }

  async #crash(): Promise<void> {
    this.#endAll();
    this.#unpin = undefined;
    await this.#bench.reopen();
    for (const command of this.#unflushed) this.#bench.apply(command);
  }

  async #moveToSpare(): Promise<void> {
    this.#endAll();
    this.#unpin?.();
    this.#unpin = undefined;
    await this.#spare.installSnapshotOf(this.#bench);
    [this.#bench, this.#spare] = [this.#spare, this.#bench];
    await this.#flush();
  }

  /** A release without the summary writes and compacts, and leaves the summary's rows as they were. */
  async #rollBackAndUpgrade(): Promise<void> {
    this.#endAll();
    await this.#flush();
    const { backend, machine } = this.#bench;
    const rows = summaryKeys.map((key) => backend.get("meta", key)).map((row) => row && Buffer.from(row));
    for (let count = this.#random.below(10); count > 0; count--) this.#apply(this.#write());
    const kind = this.#random.below(4);
    if (kind < 2) this.#changeUnwatched();
    else if (kind < 3) this.#compact(false);
    machine.mvcc.sweep(1 + this.#random.below(20));
    await backend.flush(() => {
      machine.recordPosition();
      for (const [index, key] of summaryKeys.entries()) {
        const row = rows[index];
        if (row !== undefined) backend.set("meta", key, row);
        else if (backend.get("meta", key) !== undefined) backend.remove("meta", key);
      }
    });
    this.#unflushed = [];
    this.#unknownRevision = this.#model.compactRevision;
    await this.#crash();
  }
}

const nameOf = ({ revision, key }: { readonly revision: number; readonly key: string }): string => `${revision} ${key}`;

for (const [title, maxSummaryBytes] of [
  ["with room in the summary, exactly the watches that may have lost an event are cancelled", undefined],
  ["with a full summary, no watch skips an event", 700],
] as const) {
  test(title, async (t) => {
    const seed = seedFromEnvironment();
    t.diagnostic(`QUORATE_SEED=${seed}`);
    const checker = new CompactionChecker(createRandom(seed).fork(title), maxSummaryBytes);
    for (let step = 0; step < iterations(8000, 60_000); step++) await checker.step();
    t.diagnostic(JSON.stringify(checker.counts));
    for (const [name, count] of Object.entries(checker.counts)) assert(count > 20, `too few watches were ${name}`);
  });
}
