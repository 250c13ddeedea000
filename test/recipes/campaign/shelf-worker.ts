// One worker loop of the all-recipes mode: uses a random recipe and writes markers for the checker. With `isGuarded:
// false` it writes without checking ownership.
import { randomUUID } from "node:crypto";
import {
  acquireLocks,
  Counter,
  DoubleBarrier,
  type HeldLock,
  Mutex,
  Queue,
  ReadWriteLock,
  runOnce,
  Semaphore,
  type SessionSource,
  startSchedule,
  startSingleton,
  Topic,
  UnconfirmedError,
} from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import type { Random } from "../../../server/lib/random.ts";
import { sleep } from "../../support/wait.ts";
import { type AdditionStep, type Confirmed, permits, shelfKey, shelfName } from "./protocol.ts";

export interface ShelfUser {
  readonly client: Client;
  readonly sessions: SessionSource;
  readonly isGuarded: boolean;
  readonly signal: AbortSignal;
  readonly say: (confirmed: Confirmed) => void;
  readonly tellAddition: (step: AdditionStep) => void;
  /** Called after acquiring and before the first write, when a pause is most harmful. */
  readonly onInside: () => void;
}

type Use = (user: ShelfUser, random: Random) => Promise<void>;

const names = 2;
const waitOptions = ({ signal }: ShelfUser) => ({ signal, timeout: "5s" }) as const;

/** Waits between the read and the write, so that pauses can hit in between. */
const dwell = ({ isGuarded, onInside }: ShelfUser, random: Random): Promise<void> => {
  onInside();
  return sleep(isGuarded ? random.below(4) : 60);
};

/** Writes a holder marker. A guarded write fails if the lock is lost. */
async function mark(user: ShelfUser, lock: HeldLock, key: string, side: string): Promise<void> {
  const put = op.put(key, `${side} ${lock.key}`);
  if (user.isGuarded) await lock.commit(user.client.txn().then(put));
  else await user.client.txn().then(put).commit();
}

const uses: readonly Use[] = [
  async function semaphore(user, random) {
    const name = random.below(names);
    const lock = new Semaphore(user.client, shelfName("semaphore", name), { permits, session: user.sessions });
    await lock.runExclusive(async (permit) => {
      await dwell(user, random);
      await mark(user, permit, shelfKey("semaphore", `${name}`), "in");
    }, waitOptions(user));
  },
  async function readWriteLock(user, random) {
    const name = random.below(names);
    const side = random.below(3) === 0 ? "write" : "read";
    const lock = new ReadWriteLock(user.client, shelfName("rwlock", name), { session: user.sessions });
    await lock[side].runExclusive(async (held) => {
      await dwell(user, random);
      await mark(user, held, shelfKey("rwlock", `${name}`), side);
    }, waitOptions(user));
  },
  async function severalLocks(user, random) {
    const wanted = random.below(2) === 0 ? [0, 1] : [1, 0];
    const locks = wanted.map((name) => new Mutex(user.client, shelfName("locks", name), { session: user.sessions }));
    await using held = await acquireLocks(locks, waitOptions(user));
    const keys = wanted.map((name) => shelfKey("locks", `${name}`));
    const before = await Promise.all(keys.map(async (key) => Number((await user.client.kv.get(key))?.value ?? 0)));
    await dwell(user, random);
    const txn = user.client.txn().then(...keys.map((key, index) => op.put(key, String(before[index]! + 1))));
    if (user.isGuarded) await held.commit(txn);
    else await txn.commit();
  },
  async function counter(user) {
    const counter = new Counter(user.client, shelfName("counter", 0), { session: user.sessions });
    user.tellAddition("begun");
    let isKnown = true;
    try {
      const next = user.isGuarded ? await counter.add() : (await counter.get()) + 1n;
      if (!user.isGuarded) {
        await sleep(5);
        await user.client.kv.put(counter.name, String(next));
      }
      user.say({ recipe: "counter", value: String(next) });
    } catch (error) {
      isKnown = !(error instanceof UnconfirmedError);
      throw error;
    } finally {
      if (isKnown) user.tellAddition("settled");
    }
  },
  async function queue(user, random) {
    // Workers disagree about the key layout, as in a rolling deploy.
    const keyLayout = random.below(2) === 0 ? "prefix" : "go";
    const options = { session: user.sessions, maxAttempts: 1000, idRetention: "1h", keyLayout } as const;
    await using queue = new Queue(user.client, shelfName("queue", 0), options);
    if (random.below(2) === 0) {
      // Workers add the same custom IDs at about the same time, and each must be processed once.
      const id = random.below(2) === 0 ? `slot-${Math.floor(Date.now() / 400)}` : undefined;
      const value = id ?? randomUUID();
      await queue.add(value, { id, priority: random.below(3) });
      user.say({ recipe: "queue", value });
      if (id !== undefined || random.below(4) > 0) return;
      const canceled = await queue.add(`canceled-${value}`, { priority: 2 });
      if ((await queue.cancel(canceled.id)) === "canceled") user.say({ recipe: "queue", value: `canceled-${value}` });
      return;
    }
    await using item = await queue.take({ signal: user.signal, timeout: "1s" });
    await dwell(user, random);
    const put = user.client.txn().then(op.put(shelfKey("queue", item.value), "1"));
    if (!user.isGuarded) await put.commit();
    await item.done(user.isGuarded ? put : undefined);
  },
  async function onceForAll(user, random) {
    const name = shelfName("once", Math.floor(Date.now() / 400) % 1_000_000);
    const put = user.client.txn().then(op.put(shelfKey("once", name.split("/").at(-1)!), "1"));
    const work = async ({ finish }: { finish: (txn: typeof put) => Promise<void> }): Promise<void> => {
      await dwell(user, random);
      if (user.isGuarded) await finish(put);
      else {
        await put.commit();
        await dwell(user, random);
      }
    };
    await runOnce(user.client, name, work, { ...waitOptions(user), session: user.sessions });
  },
  async function doubleBarrier(user) {
    const barrier = new DoubleBarrier(user.client, shelfName("barrier", 0), { count: 2, session: user.sessions });
    const place = await barrier.enter({ signal: user.signal, timeout: "1s" });
    await place.leave({ signal: user.signal, timeout: "1s" });
  },
  async function topic(user) {
    const text = randomUUID();
    await new Topic(user.client, shelfName("topic", 0)).publish(text, waitOptions(user));
    user.say({ recipe: "topic", value: text });
  },
];

/** Uses a random recipe. */
export const useShelf: Use = (user, random) => uses[random.below(uses.length)]!(user, random);

/** Starts the background jobs and returns a function that stops them. */
export function startJobs(user: ShelfUser): () => Promise<void> {
  const { client, sessions: session, isGuarded } = user;
  const log = startSingleton(
    client,
    shelfName("singleton", 0),
    async ({ signal, leadership }) => {
      for (let number = 1; !signal.aborted || !isGuarded; number++) {
        const txn = client.txn().then(op.put(shelfKey("singleton", "0"), `${leadership.epoch}:${number}`));
        // After a lost response the log position is unknown, so another instance takes over.
        if (isGuarded) await leadership.commit(txn);
        else await txn.commit();
        await sleep(isGuarded ? 10 : 20);
      }
    },
    { session, restartDelay: 10 },
  );
  const ticking = startSchedule(
    client,
    shelfName("schedule", 0),
    "* * * * * *",
    async ({ slot, leadership }) => {
      await leadership.commit(client.txn().then(op.put(shelfKey("schedule", "0"), String(slot.getTime()))));
    },
    { session, restartDelay: 10 },
  );
  // Injected faults make the jobs fail regularly.
  log.on("failure", () => undefined);
  ticking.on("failure", () => undefined);
  return async () => {
    await Promise.all([log.close(), ticking.close()]);
  };
}
