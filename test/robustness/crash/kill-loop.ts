// Repeatedly kills a member while clients write, read, watch, compact and renew leases. It must recover all
// acknowledged data each time.
import assert from "node:assert/strict";
import { ClientError, Status } from "nice-grpc";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { Compare_CompareResult, Compare_CompareTarget } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType } from "../../../proto/gen/mvccpb/kv.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { sleep } from "../../support/wait.ts";
import { allKeys, onlyRequest, openWire, type Wire } from "../../support/wire.ts";
import { isLeaseKey, LeaseTracker, leaseKeyOf } from "./lease-tracker.ts";
import { type Attempt, type Change, Ledger } from "./ledger.ts";

export interface StormOptions {
  readonly kills: number;
  readonly seed: number;
}

export interface StormReport {
  readonly attempts: number;
  readonly unknown: number;
  readonly readings: number;
  readonly revision: number;
  readonly leases: number;
  readonly killedWhileStarting: number;
  readonly slowestStartMs: number;
}

const electionTimeoutMs = 200;
const memberArgs = [
  `--election-timeout=${electionTimeoutMs}`,
  "--heartbeat-interval=20",
  // Release WAL segments as early as possible.
  "--snapshot-catchup-entries=10",
];
const writers = 6;
const keysPerWriter = 12;
const bigBytes = 192 * 1024;
const leaseTtlSeconds = 1;
const leaseEndMsMax = 60_000;
/** Generous: the test checks that leases expire, not how promptly. */
const leaseSlackMs = 15_000;

/** The status codes that a client may get when its member dies. */
const deathCodes = new Set([Status.UNAVAILABLE, Status.CANCELLED]);

const bytes = (text: string): Uint8Array => Buffer.from(text);
const text = (data: Uint8Array): string => Buffer.from(data).toString();

export async function runKillLoop(options: StormOptions): Promise<StormReport> {
  await using server = await quorateTarget().start({ args: memberArgs });
  const storm = new Storm(server, createRandom(options.seed));
  return await storm.run(options.kills);
}

class Storm {
  readonly #server: ServerUnderTest;
  readonly #random: SeededRandom;
  readonly #ledger = new Ledger();
  readonly #leases = new LeaseTracker();
  /** The last known value of each writer's key pair. */
  readonly #pairs: (string | "unknown" | undefined)[] = Array.from({ length: writers }, () => undefined);
  #wire: Wire;
  #isAlive = true;
  #values = 0;
  #compactedTo = 0;
  #servingSinceMs = performance.now();
  #slowestStartMs = 0;
  #killedWhileStarting = 0;

  constructor(server: ServerUnderTest, random: SeededRandom) {
    this.#server = server;
    this.#random = random;
    this.#wire = openWire(server.endpoint);
  }

  async run(kills: number): Promise<StormReport> {
    await this.#grantForEver();
    for (let kill = 1; kill <= kills; kill++) {
      // Let the member run long enough once for leases to expire.
      const lifeMs = kill === Math.ceil(kills / 2) ? 1600 : 20 + this.#random.below(160);
      const work = this.#work();
      // The workload only returns early if it has failed.
      await Promise.race([this.#untilBusy().then(() => sleep(lifeMs)), work]).catch(() => undefined);
      await this.#server.kill();
      this.#isAlive = false;
      this.#wire.close();
      await work;
      // Sometimes kill the member again during startup.
      if (this.#random.below(5) === 0 && kill < kills) {
        kill++;
        this.#killedWhileStarting++;
        const starting = this.#server.start().catch(() => undefined);
        await sleep(50 + this.#random.below(250));
        await this.#server.kill();
        await starting;
      }
      await this.#startAgain();
    }
    return this.#finish();
  }

  async #startAgain(): Promise<void> {
    const startedMs = performance.now();
    await this.#startServer();
    this.#servingSinceMs = performance.now();
    this.#slowestStartMs = Math.max(this.#slowestStartMs, this.#servingSinceMs - startedMs);
    this.#wire = openWire(this.#server.endpoint);
    this.#isAlive = true;
    const { header } = await this.#wire.kv.range({ key: bytes("none") });
    const revision = Number(header?.revision);
    assert(revision >= this.#ledger.told, `the revision went back from ${this.#ledger.told} to ${revision}`);
  }

  /** Retries, because another process may have taken the ports while the member was down. */
  async #startServer(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#server.start();
        return;
      } catch (error) {
        const lastLine = this.#server.log.trimEnd().split("\n").at(-1) ?? "";
        if (attempt === 20 || !/EADDRINUSE|address already in use/.test(lastLine)) throw error;
        await sleep(250);
      }
    }
  }

  /** Waits for some acknowledged writes, so that the kill interrupts an active workload. */
  async #untilBusy(): Promise<void> {
    const before = this.#ledger.told;
    while (this.#ledger.told < before + 10) await sleep(5);
  }

  /** Runs the workload until the member is killed. */
  async #work(): Promise<void> {
    const workers = Array.from({ length: writers }, (_, writer) => this.#loop(() => this.#writeSomething(writer)));
    const others = [
      this.#loop(() => this.#watch()),
      this.#loop(() => this.#read()),
      this.#loop(() => this.#useLeases()),
      this.#loop(() => this.#compact()),
    ];
    await Promise.all([...workers, ...others]);
  }

  /** Repeats `step` until the member is killed. Any other error fails the test. */
  async #loop(step: () => Promise<void>): Promise<void> {
    while (this.#isAlive) {
      try {
        await step();
      } catch (error) {
        const isClosed = !this.#isAlive && (error as Error).message === "Channel has been shut down";
        if (!isClosed && !(error instanceof ClientError && deathCodes.has(error.code))) throw error;
        // Other clients may not have noticed the kill yet.
        await sleep(10);
      }
    }
  }

  async #writeSomething(writer: number): Promise<void> {
    if (this.#random.below(3) === 0) await sleep(1);
    const key = `w/${writer}/${this.#random.below(keysPerWriter)}`;
    const kind = this.#random.below(200);
    if (kind < 120) await this.#put(key, this.#newValue());
    else if (kind < 122) await this.#put(`big/${writer}`, this.#newValue(bigBytes));
    else if (kind < 160) await this.#txn(writer);
    else await this.#delete(key);
  }

  #newValue(sizeBytes = 20): string {
    return `value ${++this.#values} `.padEnd(sizeBytes, ".");
  }

  async #put(key: string, value: string, lease = 0n): Promise<void> {
    const attempt = this.#ledger.begin([{ key, value }]);
    const { header } = await this.#wire.kv.put({ key: bytes(key), value: bytes(value), lease });
    this.#ledger.end(attempt, Number(header?.revision));
  }

  async #delete(key: string): Promise<void> {
    const attempt = this.#ledger.begin([{ key, value: undefined }]);
    const { header, deleted } = await this.#wire.kv.deleteRange({ key: bytes(key) });
    this.#ledger.end(attempt, deleted === 0n ? undefined : Number(header?.revision));
  }

  /** Updates two keys atomically if they still have this writer's last value. */
  async #txn(writer: number): Promise<void> {
    const keys = [`pair/${writer}/a`, `pair/${writer}/b`] as const;
    const expected = this.#pairs[writer];
    if (expected === "unknown") {
      const { kvs } = await this.#wire.kv.range({ key: bytes(keys[0]) });
      this.#pairs[writer] = kvs[0] === undefined ? undefined : text(kvs[0].value);
      return;
    }
    const value = this.#newValue();
    const changes = keys.map((key): Change => ({ key, value }));
    const attempt: Attempt = this.#ledger.begin(changes);
    this.#pairs[writer] = "unknown";
    const { succeeded, header } = await this.#wire.kv.txn({
      compare: keys.map((key) => ({
        result: Compare_CompareResult.EQUAL,
        target: expected === undefined ? Compare_CompareTarget.VERSION : Compare_CompareTarget.VALUE,
        key: bytes(key),
        targetUnion:
          expected === undefined ? { $case: "version", value: 0n } : { $case: "value", value: bytes(expected) },
      })),
      success: changes.map(({ key }) => ({
        request: { $case: "requestPut", value: { key: bytes(key), value: bytes(value) } },
      })),
    });
    assert(succeeded, `the pair of writer ${writer} is not what it wrote: ${expected}`);
    this.#ledger.end(attempt, Number(header?.revision));
    this.#pairs[writer] = value;
  }

  async #read(): Promise<void> {
    await sleep(this.#random.below(10));
    const key = `w/${this.#random.below(writers)}/${this.#random.below(keysPerWriter)}`;
    const floor = this.#ledger.told;
    const { header, kvs } = await this.#wire.kv.range({ key: bytes(key) });
    const found = kvs[0];
    const state = found && {
      value: text(found.value),
      createRevision: Number(found.createRevision),
      modRevision: Number(found.modRevision),
      version: Number(found.version),
    };
    this.#ledger.noteReading({ key, floor, revision: Number(header?.revision), state });
  }

  /** Watches all keys, resuming after the last revision received. */
  async #watch(): Promise<void> {
    const startRevision = BigInt(this.#ledger.nextRevision);
    const createRequest = { $case: "createRequest", value: { ...allKeys, startRevision } } as const;
    const requests = onlyRequest({ requestUnion: createRequest });
    for await (const { events, canceled, compactRevision } of this.#wire.watch.watch(requests)) {
      assert(!canceled, `a watch from ${startRevision} was cancelled; compacted at ${compactRevision}`);
      const byRevision = new Map<number, Change[]>();
      for (const { type, kv } of events) {
        assert(kv !== undefined);
        const change = {
          key: text(kv.key),
          value: type === Event_EventType.DELETE ? undefined : text(kv.value),
        };
        if (change.value === undefined && isLeaseKey(change.key)) this.#leases.noteEnd(change.key);
        const revision = Number(kv.modRevision);
        byRevision.set(revision, [...(byRevision.get(revision) ?? []), change]);
      }
      for (const [revision, changes] of byRevision) this.#ledger.noteWatched(revision, changes);
    }
  }

  async #useLeases(): Promise<void> {
    const id = this.#leases.nextId();
    const asked = performance.now();
    await this.#wire.lease.leaseGrant({ ID: id, TTL: BigInt(leaseTtlSeconds) });
    try {
      await this.#attachKey(id);
    } catch (error) {
      // The lease may have expired if the machine stalled.
      if (error instanceof ClientError && error.code === Status.NOT_FOUND) return;
      throw error;
    }
    // The expiry is only observable through the lease's key.
    this.#leases.noteGrant(id, leaseTtlSeconds, this.#random.below(2) === 0, asked);
    for (let round = 0; round < 3; round++) {
      await this.#leases.renewAll((lease) => this.#renew(lease));
      await sleep(30);
    }
  }

  async #attachKey(id: bigint): Promise<void> {
    await this.#put(leaseKeyOf(id), this.#newValue(), id);
  }

  async #renew(id: bigint): Promise<number> {
    for await (const { TTL } of this.#wire.lease.leaseKeepAlive(onlyRequest({ ID: id }))) return Number(TTL);
    throw new ClientError("LeaseKeepAlive", Status.UNAVAILABLE, "no answer");
  }

  async #grantForEver(): Promise<void> {
    await this.#wire.lease.leaseGrant({ ID: 7n, TTL: 100_000n });
    await this.#put("for-ever", this.#newValue(), 7n);
  }

  /** Physically compacts the revisions that the watch has received, which forces a flush. */
  async #compact(): Promise<void> {
    await sleep(this.#random.below(40));
    const revision = this.#ledger.nextRevision - 1 - this.#random.below(10);
    if (revision <= this.#compactedTo) return;
    // Record it before the response: the compaction may be applied even if the call fails.
    this.#compactedTo = revision;
    await this.#wire.kv.compact({ revision: BigInt(revision), physical: true });
  }

  async #finish(): Promise<StormReport> {
    const watching = this.#loop(() => this.#watch());
    await this.#leases.untilEnded(leaseEndMsMax);
    // Leases whose grant response was lost are not tracked, but their expiry still deletes keys.
    let { leases } = await this.#wire.lease.leaseLeases({});
    for (const endMs = performance.now() + leaseEndMsMax; leases.length > 1 && performance.now() < endMs;) {
      await sleep(20);
      ({ leases } = await this.#wire.lease.leaseLeases({}));
    }
    const { header, kvs } = await this.#wire.kv.range({ ...allKeys });
    const revision = Number(header?.revision);
    while (this.#ledger.nextRevision <= revision) await sleep(10);
    this.#isAlive = false;
    await this.#server.stop();
    this.#wire.close();
    await watching;

    this.#ledger.noteRevision(revision);
    const expected = this.#ledger.check(isLeaseKey);
    const found = kvs.map(({ key, value, createRevision, modRevision, version }) => [
      text(key),
      {
        value: text(value),
        createRevision: Number(createRevision),
        modRevision: Number(modRevision),
        version: Number(version),
      },
    ]);
    assert.deepEqual(new Map(found as never), new Map([...expected].sort(([a], [b]) => (a < b ? -1 : 1))));
    assert.deepEqual(this.#leases.violations(this.#servingSinceMs, leaseSlackMs), []);
    assert.deepEqual(
      leases.map(({ ID }) => ID),
      [7n],
      "leases that should have ended, or not",
    );
    return {
      ...this.#ledger.counts,
      revision,
      leases: this.#leases.size,
      killedWhileStarting: this.#killedWhileStarting,
      slowestStartMs: Math.round(this.#slowestStartMs),
    };
  }
}
