// Queues, counters and topics. An operation takes effect once if it was confirmed, never if it failed with a known
// outcome, and at most once otherwise.
import assert from "node:assert/strict";
import { Counter, Queue, type QueueItem, Topic } from "../../../../recipes/index.ts";
import { op, QuorateError } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, valuesOf, type Workload } from "./app.ts";

/** What callers were told about their operations. One that is pending when its process crashes stays `unknown`. */
export class Outcomes {
  readonly told = new Map<string, "applied" | "notApplied" | "unknown">();

  async record<T>(id: string, call: () => Promise<T>): Promise<T> {
    this.told.set(id, "unknown");
    try {
      const result = await call();
      this.told.set(id, "applied");
      return result;
    } catch (error) {
      this.told.set(id, error instanceof QuorateError ? error.outcome : "notApplied");
      throw error;
    }
  }

  /** @param effects The ID of each operation that took effect, as often as it did. */
  verify(effects: readonly string[]): void {
    assert.deepEqual(
      effects.filter((id, at) => effects.indexOf(id) !== at),
      [],
      "operations took effect twice",
    );
    for (const [id, outcome] of this.told)
      if (outcome !== "unknown")
        assert.equal(effects.includes(id), outcome === "applied", `${id} was reported as ${outcome}`);
  }
}

/** Checks that no two deliveries of a queue share a token, and that each delivery of an item has a higher one. */
class DeliveryTokens {
  readonly #valueByToken = new Map<bigint, string>();
  readonly #latestByValue = new Map<string, bigint>();
  readonly #cluster: SimCluster;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  record({ value, token, signal }: QueueItem<string>): void {
    const other = this.#valueByToken.get(token);
    if (other !== undefined) this.#cluster.fail(`${other} and ${value} were both delivered with token ${token}`);
    this.#valueByToken.set(token, value);
    // A paused process can start a delivery that it has already lost.
    if (signal.aborted) return;
    const latest = this.#latestByValue.get(value) ?? 0n;
    if (token < latest) this.#cluster.fail(`token ${token} of ${value} follows ${latest}`);
    this.#latestByValue.set(value, token);
  }
}

const emptyQueue = { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 };

const waitOf = (app: App) => ({ timeout: app.pick([500, 3000, 30_000]) });

/** Pauses a queue now and then, and resumes it unless the process dies. */
function pauseAtTimes(app: App, queue: Queue, intervalMs: number): Promise<void> {
  return app.repeat(intervalMs, async () => {
    await queue.pause(waitOf(app));
    await app.dwell(app.pick([10, 1000]));
    await queue.resume(waitOf(app));
  });
}

/** Ends any pause, waits until the queue is empty, and checks that no item was claimed during a pause. */
async function drain(cluster: SimCluster, app: App, queue: Queue, state: string): Promise<void> {
  await app.eventually(async () => {
    await queue.resume();
    assert.deepEqual(await queue.inspect(), emptyQueue);
  });
  let isPaused = false;
  for (const { kind, keyValue, revision } of changesOf(cluster, `${state}claim`)) {
    if (keyValue.key === `${state}claiming/pause`) isPaused = kind === "put";
    else assert(!isPaused || kind === "delete", `${keyValue.key} was claimed during a pause, at revision ${revision}`);
    if (isPaused && kind === "delete") cluster.world.note("item settled during a pause");
  }
}

export const queue: Workload = (cluster) => {
  const { note, scheduler } = cluster.world;
  const outcomes = new Outcomes();
  const delivered = new Set<string>();
  const tokens = new DeliveryTokens(cluster);
  let keyLayout: "prefix" | "go" | undefined;
  const open = (app: App) =>
    new Queue(app.client, "queue", {
      ...app.options,
      retry: { maxAttempts: 1000, backoff: 10 },
      idRetention: "1h",
      keyLayout: (keyLayout ??= app.pick(["prefix", "go"] as const)),
    });

  async function handle(app: App, item: QueueItem<string>): Promise<void> {
    if (delivered.has(item.value)) note("item redelivered");
    delivered.add(item.value);
    await app.dwell();
    const fate = app.random.below(16);
    if (fate < 2) await item.fail("try again");
    else if (fate === 2) await item.release({ delay: app.pick([0, 200]) });
    else await item.done(app.client.txn().then(op.put("data/queue", item.value)));
  }

  /** Unlike with a consumer, the item stays claimed if the caller does not repeat a call that has failed. */
  async function take(app: App, queue: Queue): Promise<void> {
    const item = await queue.take({ timeout: 1000 });
    tokens.record(item);
    await app.retry(async () => item.isSettled || handle(app, item));
  }

  async function produce(app: App, queue: Queue): Promise<void> {
    const options = { ...waitOf(app), priority: app.random.below(3), delay: app.pick([0, 0, 500]) };
    if (app.random.below(3) === 0) {
      // Hosts add the same custom IDs at about the same time.
      const id = `slot-${Math.floor(scheduler.nowMs / 2000)}`;
      if ((await queue.add(id, { ...options, id })).isDuplicate) note("duplicate ID skipped");
      outcomes.told.set(id, "applied");
      return;
    }
    const value = `item-${outcomes.told.size}`;
    const { id } = await outcomes.record(value, () => queue.add(value, options));
    if (app.random.below(4) > 0) return;
    outcomes.told.set(value, "unknown");
    const isCanceled = (await queue.cancel(id)) === "canceled";
    outcomes.told.set(value, isCanceled ? "notApplied" : "applied");
    if (isCanceled) note("item canceled");
  }

  return {
    async run(app) {
      const queue = open(app);
      const producing = Promise.all([app.repeat(1500, () => produce(app, queue)), pauseAtTimes(app, queue, 15_000)]);
      const consume = (item: QueueItem<string>): Promise<void> => {
        tokens.record(item);
        return handle(app, item);
      };
      if (app.host === "c") await app.repeat(500, () => take(app, queue));
      else queue.consume(consume, { concurrency: 2 }).on("failure", () => undefined);
      await producing;
    },
    async verify(app) {
      await drain(cluster, app, open(app), keyLayout === "go" ? "__queue//" : "queue//");
      outcomes.verify(valuesOf(cluster, "data/queue"));
    },
  };
};

/** Bursts of items whose handlers return at once, so that acknowledgements and claims share transactions. */
export const backlog: Workload = (cluster) => {
  const tokens = new DeliveryTokens(cluster);
  const confirmed: string[] = [];
  const delivered = new Set<string>();
  let bursts = 0;
  const open = (app: App) => new Queue(app.client, "backlog", { ...app.options, retry: { maxAttempts: 1000 } });

  async function produce(app: App, queue: Queue): Promise<void> {
    const burst = bursts++;
    const values = Array.from({ length: 40 }, (_, index) => `item-${burst}-${index}`);
    await queue.addAll(values, waitOf(app));
    confirmed.push(...values);
  }

  function handle(item: QueueItem<string>): void {
    tokens.record(item);
    delivered.add(item.value);
  }

  return {
    run(app) {
      const queue = open(app);
      queue.consume(handle, { concurrency: 8 }).on("failure", () => undefined);
      return Promise.all([app.repeat(8000, () => produce(app, queue)), pauseAtTimes(app, queue, 15_000)]);
    },
    async verify(app) {
      await drain(cluster, app, open(app), "backlog//");
      assert.deepEqual(
        confirmed.filter((value) => !delivered.has(value)),
        [],
        "items were lost",
      );
    },
  };
};

/** Addition n adds 16 ** n, so each hexadecimal digit of the total shows how often one addition was applied. */
export const counter: Workload = ({ world }) => {
  const outcomes = new Outcomes();
  const results = new Set<bigint>();
  const additionsIn = (total: bigint): string[] =>
    [...total.toString(16)].reverse().flatMap((digit, n) => Array(Number.parseInt(digit, 16)).fill(String(n)));

  async function add(app: App): Promise<void> {
    const n = String(outcomes.told.size);
    const counter = new Counter(app.client, "counter", app.options);
    const result = await outcomes.record(n, () => counter.add(16n ** BigInt(n), waitOf(app)));
    assert(additionsIn(result).includes(n) && !results.has(result), `addition ${n} returned another's result`);
    results.add(result);
  }

  return {
    run: (app) => Promise.all([1, 2].map(() => app.repeat(1000, () => app.dwell().then(() => add(app))))),
    async verify(app) {
      outcomes.verify(additionsIn(await app.retry(() => new Counter(app.client, "counter").get())));
      if ([...outcomes.told.values()].includes("unknown")) world.note("addition unconfirmed");
    },
  };
};

export const topic: Workload = (cluster) => {
  const outcomes = new Outcomes();
  /** By host, the messages that its named reader has processed, across crashes. */
  const processed = new Map<string, string[]>();
  const published = (): string[] => valuesOf(cluster, "topic/messages/");

  async function read(app: App, topic: Topic): Promise<void> {
    const own = processed.get(app.host) ?? [];
    processed.set(app.host, own);
    let next: number | undefined;
    for await (const { value } of topic.read({ name: app.host, from: "oldest" })) {
      // A reader may start with messages that were processed before, and then gets each one once, in order.
      const at = published().indexOf(value);
      assert(next === undefined ? at <= own.length : at === next, `${app.host} got ${value} out of order`);
      next = at + 1;
      if (at < own.length) cluster.world.note("message redelivered");
      await app.dwell();
      own[at] = value;
    }
  }

  return {
    run(app) {
      const topic = new Topic(app.client, "topic");
      app.retry(() => read(app, topic)).catch((error) => cluster.fail("a reader failed", error));
      return app.repeat(2000, () => {
        const value = `message-${outcomes.told.size}`;
        return outcomes.record(value, () => topic.publish(value, waitOf(app)));
      });
    },
    async verify(app) {
      await app.eventually(() => {
        for (const own of processed.values()) assert.deepEqual(own, published());
      });
      outcomes.verify(published());
    },
  };
};
