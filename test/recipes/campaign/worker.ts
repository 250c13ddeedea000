// A worker process of the stress test: loops that acquire, write and release. It never checks the lock's signal, so
// only guards and fencing protect the data.
import {
  Election,
  type HeldLock,
  type Leadership,
  Mutex,
  OwnershipLostError,
  SessionSource,
} from "../../../recipes/index.ts";
import { type Client, ClientError, connect, op } from "../../../sdk/index.ts";
import { createRandom, type Random } from "../../../server/lib/random.ts";
import { sleep } from "../../support/wait.ts";
import { stall } from "../support.ts";
import {
  type FromWorker,
  isExpectedToFail,
  isShelf,
  type SectionOutcome,
  type ToWorker,
  targetKey,
  type WorkerOrder,
} from "./protocol.ts";

import { type ShelfUser, startJobs, useShelf } from "./shelf-worker.ts";

const order = JSON.parse(process.argv[2] ?? "{}") as WorkerOrder;
const ending = new AbortController();
const answers = new Map<number, (answer: { accepted: boolean; version: number }) => void>();
let requests = 0;

const say = (message: FromWorker): void => {
  process.send?.(message);
};

type Access =
  | { kind: "read"; name: string; token: string }
  | { kind: "write"; name: string; token: string; basedOn: number };

/** Sends a request to the external store. */
function ask(request: Access): Promise<{ accepted: boolean; version: number }> {
  const id = ++requests;
  return new Promise((resolve) => {
    answers.set(id, resolve);
    say({ ...request, id });
  });
}

/** In modes that should lose updates, waits between the read and the write so that pauses can hit in between. */
async function dwell(random: Random): Promise<void> {
  if (isExpectedToFail(order.mode)) await sleep(20);
  else if (random.below(4) === 0) await sleep(random.below(4));
}

async function workOutside(lock: HeldLock, random: Random): Promise<SectionOutcome> {
  const access = { name: lock.name, token: String(lock.token) };
  const before = await ask({ kind: "read", ...access });
  if (!before.accepted) return "refused";
  await dwell(random);
  const after = await ask({ kind: "write", ...access, basedOn: before.version });
  return after.accepted ? "done" : "refused";
}

async function workInside(client: Client, lock: HeldLock, random: Random): Promise<SectionOutcome> {
  const key = targetKey(lock.name);
  const before = Number((await client.kv.get(key))?.value ?? 0);
  await dwell(random);
  if (order.mode === "inside") await lock.commit(client.txn().then(op.put(key, String(before + 1))));
  else await client.kv.put(key, String(before + 1));
  return "done";
}

/** Writes a few entries of the log: `<epoch>:<number>`, counted from 1. */
async function rule(client: Client, leadership: Leadership, random: Random): Promise<SectionOutcome> {
  const entries = 1 + random.below(4);
  for (let number = 1; number <= entries; number++) {
    const entry = `${leadership.epoch}:${number}`;
    await leadership.commit(client.txn().then(op.put(targetKey(leadership.name), entry)));
    if (random.below(4) === 0) await sleep(random.below(3));
  }
  return "done";
}

async function section(client: Client, sessions: SessionSource, name: string, random: Random): Promise<SectionOutcome> {
  const session = { session: sessions };
  const waitOptions = { signal: ending.signal, timeout: "5s" } as const;
  if (order.mode === "election") {
    const leadership = await new Election(client, name, session).campaign(order.name, waitOptions);
    say({ kind: "enter", name });
    return finish(leadership, await outcomeOf(rule(client, leadership, random)));
  }
  const lock = await new Mutex(client, name, session).acquire(waitOptions);
  say({ kind: "enter", name });
  const isOutside = order.mode === "outside" || order.mode === "outside-unfenced";
  const work = isOutside ? workOutside(lock, random) : workInside(client, lock, random);
  return finish(lock, await outcomeOf(work));
}

/** Maps a critical section's result or error to its outcome. */
async function outcomeOf(work: Promise<SectionOutcome>): Promise<SectionOutcome> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof OwnershipLostError) return "refused";
    return error instanceof ClientError && error.outcome === "unknown" ? "unknown" : "lost";
  }
}

async function finish(owned: HeldLock | Leadership, outcome: SectionOutcome): Promise<SectionOutcome> {
  // An unconfirmed release continues in the background, and the next acquisition waits for it.
  await owned.release().catch(() => undefined);
  return outcome;
}

async function shelfLoop(user: ShelfUser, random: Random): Promise<void> {
  while (!ending.signal.aborted) {
    const outcome = await outcomeOf(useShelf(user, random).then(() => "done" as const));
    say({ kind: "section", name: "shelf", outcome });
    if (outcome !== "done" && !ending.signal.aborted) await sleep(5);
  }
}

async function loop(client: Client, sessions: SessionSource, random: Random): Promise<void> {
  while (!ending.signal.aborted) {
    const name = order.names[random.below(order.names.length)] as string;
    try {
      say({ kind: "section", name, outcome: await section(client, sessions, name, random) });
    } catch {
      // Timeouts, lost sessions and outages are expected here.
      if (!ending.signal.aborted) await sleep(5);
    }
  }
}

process.on("message", (message: ToWorker) => {
  if (message.kind === "answer") {
    answers.get(message.id)?.(message);
    answers.delete(message.id);
  } else if (message.kind === "stall") stall(message.ms);
  else if (message.kind === "jump") {
    const now = Date.now;
    Date.now = () => now() + message.ms;
  } else ending.abort(new Error("the campaign ends"));
});
process.on("disconnect", () => process.exit(0));

const client = await connect({
  endpoints: order.endpoint,
  electionTimeout: order.electionTimeoutMs,
  liveness: { probeAfter: 200, deadAfter: 400 },
  lazy: true,
});
const sessions = new SessionSource(client, { ttl: `${order.ttlSeconds}s` });
const random = createRandom(order.seed);
const shelfUser: ShelfUser = {
  client,
  sessions,
  isGuarded: !isExpectedToFail(order.mode),
  signal: ending.signal,
  say: (confirmed) => say({ kind: "confirmed", ...confirmed }),
  tellAddition: (step) => say({ kind: "addition", step }),
  onInside: () => say({ kind: "enter", name: order.name }),
};
const endJobs = isShelf(order.mode) ? startJobs(shelfUser) : async () => undefined;
await Promise.all(
  Array.from({ length: order.loops }, (_, index) => {
    const own = random.fork(`loop ${index}`);
    return isShelf(order.mode) ? shelfLoop(shelfUser, own) : loop(client, sessions, own);
  }),
);
await endJobs();
await client.close({ timeout: 500 });
say({ kind: "ended" });
process.disconnect?.();
