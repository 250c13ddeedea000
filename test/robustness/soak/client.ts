// One client of the soak test. It owns a key prefix and sends one request at a time, so its model is exact.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { ClientError, Status } from "nice-grpc";
import { crc32 } from "../../../lib/bytes/crc32.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { Compare_CompareTarget, type DeepPartial, type RequestOp } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import { sleep } from "../../support/wait.ts";
import { onlyRequest, type Wire } from "../../support/wire.ts";

/** The default request limit, less the overhead of a transaction of 127 operations. */
const maxRequestBytes = 1.5 * 2 ** 20 - 8192;
const timeoutMs = 180_000;
const transient = [Status.UNAVAILABLE, Status.CANCELLED, Status.DEADLINE_EXCEEDED];

/** Retries an idempotent request while a member is unavailable, applies backpressure or has just lost leadership. */
export async function retry<T>(request: (attempt: number) => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  for (let attempt = 0; ; attempt++) {
    try {
      return await request(attempt);
    } catch (error) {
      const isTransient =
        error instanceof ClientError &&
        (transient.includes(error.code) || /too many requests|not leader/.test(error.details));
      if (!isTransient || performance.now() > deadlineMs) throw error;
      await sleep(20);
    }
  }
}

/** Like {@link retry}, for a request that fails with `alreadyDone` if an earlier attempt was applied. */
export async function retryOnce(alreadyDone: RegExp, request: () => Promise<unknown>): Promise<void> {
  await retry((attempt) =>
    request().catch((error) => {
      if (attempt === 0 || !alreadyDone.test(String(error))) throw error;
    }),
  );
}

type Put = Pick<KeyValue, "key" | "value" | "lease">;
type Model = Map<string, { readonly bytes: number; readonly crc: number; readonly lease: bigint }>;

/** Long keys are abbreviated to keep the model small. */
const nameOf = (key: Uint8Array): string => `${Buffer.from(key.subarray(0, 16))} ${key.length} ${crc32(key)}`;
const entryOf = ({ key, value, lease }: Put) => ({ bytes: key.length + value.length, crc: crc32(value), lease });
const rangeOf = (prefix: string) => ({ key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`) });

export class SoakClient {
  operations = 0;
  readonly #id: number;
  readonly #wires: readonly Wire[];
  readonly #random: SeededRandom;
  readonly #model: Model = new Map();
  /** The keys according to the watch. */
  readonly #watched: Model = new Map();
  #watchedSequence = 0n;
  #bytes = 0;
  /** The version of a key that guards every transaction, so that a retried transaction is applied once. */
  #sequence = 0n;
  readonly #sequenceKey: Buffer;
  #lease = 0n;
  #leaseCount = 0;

  constructor(id: number, wires: readonly Wire[], random: SeededRandom) {
    this.#id = id;
    this.#wires = wires;
    this.#random = random;
    this.#sequenceKey = Buffer.from(`${id}/sequence`);
  }

  get #wire(): Wire {
    return this.#wires[this.#random.below(this.#wires.length)]!;
  }

  /** From 0 to `max`, with every order of magnitude equally likely. */
  #size(max: number): number {
    return Math.floor((max + 1) ** this.#random.next()) - 1;
  }

  #prefix(digits: number): string {
    return `${this.#id}/${String(this.#random.below(10 ** digits)).padStart(digits, "0")}`;
  }

  #modelOf(prefix: string): Model {
    const found: Model = new Map();
    for (const [name, entry] of this.#model) if (name.startsWith(prefix)) found.set(name, entry);
    return found;
  }

  #forget(name: string): void {
    this.#bytes -= this.#model.get(name)?.bytes ?? 0;
    this.#model.delete(name);
  }

  /** Watches the prefix from the first revision. Only ends by failing. */
  async watch(wire: Wire, signal: AbortSignal): Promise<never> {
    const value = { ...rangeOf(`${this.#id}/`), startRevision: 1n };
    let revision = 0n;
    const requests = onlyRequest({ requestUnion: { $case: "createRequest" as const, value } });
    for await (const { events, canceled, cancelReason } of wire.watch.watch(requests, { signal })) {
      assert(!canceled, `the watch was cancelled: ${cancelReason}`);
      for (const { type, kv } of events) {
        assert(kv !== undefined && kv.modRevision >= revision, "events are out of order");
        revision = kv.modRevision;
        if (this.#sequenceKey.equals(kv.key)) assert.equal(kv.version, ++this.#watchedSequence);
        else if (type === Event_EventType.DELETE) assert(this.#watched.delete(nameOf(kv.key)));
        else this.#watched.set(nameOf(kv.key), entryOf(kv));
      }
    }
    assert.fail("the watch ended");
  }

  /**
   * Sends random requests until `isDone`, steering the live data towards `targetBytes`.
   * @param txnOnly Set while leadership may change: a plain write with an unknown outcome could be applied late.
   */
  async runRound(targetBytes: number, txnOnly: boolean, isDone: () => boolean): Promise<void> {
    const pastPrefix = this.#prefix(2);
    const past = this.#modelOf(pastPrefix);
    const pastRevision = await this.#txn([]);
    const maxValueBytes = [256, 32_768, maxRequestBytes, maxRequestBytes][this.#random.below(4)]!;
    for (; !isDone(); this.operations++) {
      const choice = this.#random.below(100);
      const isPlain = !txnOnly && this.#random.below(2) === 0;
      if (choice < 10) await this.#check(() => this.#wire, this.#prefix(3));
      else if (choice < 13) await this.#leaseOperation();
      else if (choice < 20) await this.#delete(this.#prefix(4), isPlain);
      else if (this.#bytes > targetBytes) await this.#delete(this.#prefix(1 + this.#random.below(3)), isPlain);
      else await this.#put(maxValueBytes, isPlain);
    }
    await this.#check(() => this.#wire, pastPrefix, past, pastRevision);
    await this.#txn([]);
    for (const deadlineMs = performance.now() + timeoutMs; this.#watchedSequence < this.#sequence; await sleep(10)) {
      assert(performance.now() < deadlineMs, "the watch has stalled");
    }
    assert.deepEqual(this.#watched, this.#model, "the watch differs from the model");
  }

  async #txn(operations: readonly DeepPartial<RequestOp>[]): Promise<bigint> {
    const key = this.#sequenceKey;
    const targetUnion = { $case: "version" as const, value: this.#sequence++ };
    return retry(async (attempt) => {
      const { succeeded, header } = await this.#wire.kv.txn({
        compare: [{ key, target: Compare_CompareTarget.VERSION, targetUnion }],
        success: [...operations, { request: { $case: "requestPut", value: { key } } }],
      });
      assert(succeeded || attempt > 0, "an acknowledged transaction was lost");
      return header!.revision;
    });
  }

  async #put(maxValueBytes: number, isPlain: boolean): Promise<void> {
    const puts = new Map<string, Put>();
    let budget = maxRequestBytes;
    for (let count = isPlain ? 1 : 1 + this.#size(127); count > 0 && budget > 100; count--) {
      const padding = this.#random.below(20) === 0 ? this.#size(Math.min(maxValueBytes, budget - 16)) : 0;
      const key = Buffer.from(this.#prefix(5) + "k".repeat(padding));
      const value = randomBytes(this.#size(Math.min(maxValueBytes, budget - key.length)));
      puts.set(nameOf(key), { key, value, lease: this.#random.below(10) === 0 ? this.#lease : 0n });
      budget -= key.length + value.length;
    }
    const requests = [...puts.values()];
    if (isPlain) await retry(() => this.#wire.kv.put(requests[0]!));
    else await this.#txn(requests.map((value) => ({ request: { $case: "requestPut", value } })));
    for (const [name, put] of puts) {
      const entry = entryOf(put);
      this.#forget(name);
      this.#model.set(name, entry);
      this.#bytes += entry.bytes;
    }
  }

  async #delete(prefix: string, isPlain: boolean): Promise<void> {
    if (isPlain) await retry(() => this.#wire.kv.deleteRange(rangeOf(prefix)));
    else await this.#txn([{ request: { $case: "requestDeleteRange", value: rangeOf(prefix) } }]);
    for (const name of this.#modelOf(prefix).keys()) this.#forget(name);
  }

  async #leaseOperation(): Promise<void> {
    if (this.#lease === 0n) {
      this.#lease = BigInt(++this.#leaseCount * 100 + this.#id);
      return retryOnce(/already exists/, () => this.#wire.lease.leaseGrant({ ID: this.#lease, TTL: 3600n }));
    }
    const lease = { ID: this.#lease };
    await retry(async () => {
      for await (const response of this.#wire.lease.leaseKeepAlive(onlyRequest(lease)))
        return assert.equal(response.TTL, 3600n);
      assert.fail("the keepalive stream ended");
    });
    const attached = [...this.#model].filter(([, entry]) => entry.lease === lease.ID).map(([name]) => name);
    const { keys } = await retry(() => this.#wire.lease.leaseTimeToLive({ ...lease, keys: true }));
    assert.deepEqual(keys.map(nameOf).sort(), attached.sort());
    if (this.#random.below(3) > 0) return;
    await retryOnce(/not found/, () => this.#wire.lease.leaseRevoke(lease));
    for (const name of attached) this.#forget(name);
    this.#lease = 0n;
  }

  async #check(wire: () => Wire, prefix: string, expected = this.#modelOf(prefix), revision = 0n): Promise<void> {
    const { kvs } = await retry(() => wire().kv.range({ ...rangeOf(prefix), revision }));
    assert.deepEqual(
      new Map(kvs.map((kv) => [nameOf(kv.key), entryOf(kv)])),
      expected,
      `${prefix} differs from the model`,
    );
  }

  /** Compares every key of this client on one member with the model. */
  async verify(wire: Wire): Promise<void> {
    for (let i = 0; i < 100; i++) await this.#check(() => wire, `${this.#id}/${String(i).padStart(2, "0")}`);
  }
}
