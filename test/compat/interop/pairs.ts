// Checks that Quorate's recipes and those of other clients exclude each other when they use the same name.
import assert from "node:assert/strict";
import { raceAbort } from "../../../lib/async/abort.ts";
import {
  Barrier,
  Counter,
  DoubleBarrier,
  Election,
  type Lockable,
  Mutex,
  Queue,
  ReadWriteLock,
  Registry,
} from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { checkOtherResolver } from "../../recipes/registry/health-support.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { type Launch, type Outcome, outcomeOf } from "./outcomes.ts";

const answerTimeoutMs = 60_000;

/** A program that runs another client's recipes on command. */
class Peer implements AsyncDisposable {
  readonly #process: TestProcess;
  readonly #answers = new Map<string, (line: string) => void>();
  #asked = 0;

  constructor({ program, args, env }: Launch) {
    this.#process = launch(program, args, { stdin: "pipe", stderr: "inherit", env: { ...process.env, ...env } });
    this.#process.onLine("stdout", (line) => this.#answers.get(line.split(" ")[0]!)?.(line));
  }

  /** Sends a command and resolves with its response. */
  async ask(...command: readonly string[]): Promise<string> {
    const id = String(++this.#asked);
    const answer = new Promise<string>((resolve) => this.#answers.set(id, resolve));
    this.#process.child.stdin?.write(`${id} ${command.join(" ")}\n`);
    const line = await raceAbort(answer, AbortSignal.timeout(answerTimeoutMs)).catch((cause) => {
      throw new Error(`failed to get a response to "${command.join(" ")}": ${cause.message}`, { cause });
    });
    const [, status, ...words] = line.split(" ");
    if (status !== "ok") throw new Error(words.join(" "));
    return words.join(" ");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.child.stdin?.end();
    await this.#process.stop();
  }
}

/** One client's handle on a lock or election. */
interface Side {
  take(): Promise<() => Promise<unknown>>;
}

const theirs = (peer: Peer, kind: string, name: string, ...more: readonly string[]): Side => ({
  take: async () => {
    await peer.ask(kind, name, ...more);
    return () => peer.ask("release", name, kind);
  },
});

const ours = (lock: Lockable): Side => ({
  take: async () => {
    const held = await lock.acquire();
    return () => held.release();
  },
});

/** Checks that the waiter blocks until the holder releases. `prefix` contains the waiters' keys. */
async function takeTurns(client: Client, prefix: string, holder: Side, waiter: Side): Promise<void> {
  const release = await holder.take();
  let isIn = false;
  const waiting = waiter.take().then((done) => {
    isIn = true;
    return done;
  });
  waiting.catch(() => undefined);
  await waitFor("the waiter is queued", async () => (await client.kv.keys({ prefix })).length === 2, 60_000);
  assert.equal(isIn, false, "both are in");
  await release();
  const releaseWaiter = await waiting;
  await releaseWaiter();
}

type Pairs = (client: Client, peer: Peer) => readonly (readonly [name: string, work: () => Promise<void>])[];

/** Locks and elections, which all clients have. */
const common =
  (language: string): Pairs =>
  (client, peer) => {
    const lock = `pairs/${language}/lock`;
    const leadership = `pairs/${language}/election`;
    const lead: Side = {
      take: async () => {
        const held = await new Election(client, leadership).campaign("ours");
        return () => held.resign();
      },
    };
    const theirLock = theirs(peer, "lock", lock);
    const theirLead = theirs(peer, "campaign", leadership, "theirs");
    return [
      [`${language} waits for our lock`, () => takeTurns(client, `${lock}/`, ours(new Mutex(client, lock)), theirLock)],
      [
        `we wait for the lock of ${language}`,
        () => takeTurns(client, `${lock}/`, theirLock, ours(new Mutex(client, lock))),
      ],
      [`${language} waits for our leader`, () => takeTurns(client, `${leadership}/`, lead, theirLead)],
      [`we wait for the leader of ${language}`, () => takeTurns(client, `${leadership}/`, theirLead, lead)],
    ];
  };

/** Recipes that only Go's experimental package has. */
const experimental: Pairs = (client, peer) => {
  const name = "pairs/go/catalogue";
  const lock = new ReadWriteLock(client, name);
  const turns = (holder: Side, waiter: Side) => () => takeTurns(client, `${name}/`, holder, waiter);
  return [
    ["Go reads while we want to write", turns(theirs(peer, "read", name), ours(lock.write))],
    ["Go writes while we want to read", turns(theirs(peer, "write", name), ours(lock.read))],
    ["we read while Go wants to write", turns(ours(lock.read), theirs(peer, "write", name))],
    ["we write while Go wants to read", turns(ours(lock.write), theirs(peer, "read", name))],
    ["Go waits at our barrier", () => waitAtOurs(client, peer)],
    ["we wait at the barrier of Go", () => waitAtTheirs(client, peer)],
    ["both enter and leave a double barrier", () => meet(client, peer)],
    ["Go takes what we add to a queue", () => theyTake(client, peer)],
    ["we take what Go adds to a queue", () => weTake(client, peer, "go")],
    ["we take what Go adds to a queue in the prefix layout", () => weTake(client, peer, "prefix")],
    ["both count on one counter", () => count(client, peer)],
    [
      "Go resolves only our healthy instances",
      () =>
        checkOtherResolver(new Registry(client), "pairs/go/service", async () =>
          JSON.parse(`[${await peer.ask("resolve", "services/pairs/go/service")}]`),
        ),
    ],
  ];
};

async function waitAtOurs(client: Client, peer: Peer): Promise<void> {
  const barrier = new Barrier(client, "pairs/go/barrier");
  await barrier.hold();
  let hasPassed = false;
  const passing = peer.ask("wait", barrier.name).then(() => {
    hasPassed = true;
  });
  // A barrier waiter leaves no key, so send other commands to give it time to block.
  for (let i = 0; i < 20; i++) await peer.ask("add", "pairs/go/ticks");
  assert.equal(hasPassed, false);
  await barrier.release();
  await passing;
}

async function waitAtTheirs(client: Client, peer: Peer): Promise<void> {
  const barrier = new Barrier(client, "pairs/go/barrier");
  await peer.ask("hold", barrier.name);
  let hasPassed = false;
  const passing = barrier.wait().then(() => {
    hasPassed = true;
  });
  await waitFor("the waiter is queued", () => client.inspect().watches.some(({ keys }) => keys === barrier.name));
  assert.equal(hasPassed, false);
  await peer.ask("release", barrier.name, "hold");
  await passing;
}

async function meet(client: Client, peer: Peer): Promise<void> {
  const barrier = new DoubleBarrier(client, "pairs/go/round", { count: 2 });
  for (const comesFirst of ["we", "they"]) {
    const prefix = `${barrier.name}/waiters/`;
    const there = () =>
      waitFor("one participant has entered", async () => (await client.kv.keys({ prefix })).length === 1);
    let entering: ReturnType<DoubleBarrier["enter"]>;
    let theirEntering: Promise<string>;
    if (comesFirst === "we") {
      entering = barrier.enter();
      await there();
      theirEntering = peer.ask("enter", barrier.name, "2");
    } else {
      theirEntering = peer.ask("enter", barrier.name, "2");
      await there();
      entering = barrier.enter();
    }
    const [place] = await Promise.all([entering, theirEntering]);
    await Promise.all([place.leave(), peer.ask("release", barrier.name, "enter")]);
  }
}

async function theyTake(client: Client, peer: Peer): Promise<void> {
  const queue = new Queue(client, "pairs/go/queue", { keyLayout: "go" });
  const waiting = peer.ask("dequeue", queue.name);
  await queue.add("a", { priority: 5 });
  assert.equal(await waiting, "a");
  await queue.add("b", { priority: 5, id: "custom" });
  await queue.add("c", { priority: 5 });
  await queue.add("first", { priority: 1 });
  const taken = [await peer.ask("dequeue", queue.name), await peer.ask("dequeue", queue.name)];
  assert.deepEqual([...taken, await peer.ask("dequeue", queue.name)], ["first", "b", "c"]);

  // Go ignores a pause, and takes neither its record nor a dead letter for an item.
  await queue.add("dead");
  await (await queue.take()).deadLetter("refused");
  await queue.pause();
  await queue.add("d");
  assert.equal(await peer.ask("dequeue", queue.name), "d");
  // A retried item is only for our consumers, as docs/key-layout.md says.
  assert.equal(await queue.deadLetters.retryAll(), 1);
  await queue.add("e");
  assert.equal(await peer.ask("dequeue", queue.name), "e");
  assert.equal(await queue.resume(), true);
  const retried = await queue.take({ timeout: answerTimeoutMs });
  assert.equal(retried.value, "dead");
  await retried.done();
}

async function weTake(client: Client, peer: Peer, keyLayout: "prefix" | "go"): Promise<void> {
  const queue = new Queue(client, `pairs/go/queue-${keyLayout}`, { keyLayout });
  const waiting = queue.take();
  await peer.ask("enqueue", queue.name, "a", "5");
  const values: string[] = [];
  const done = async (item: Awaited<typeof waiting>): Promise<void> => {
    values.push(item.value);
    await item.done();
  };
  await done(await waiting);
  await peer.ask("enqueue", queue.name, "b", "5");
  await queue.add("c", { priority: 5 });
  await peer.ask("enqueue", queue.name, "d", "5");
  for (let i = 0; i < 3; i++) await done(await queue.take());
  assert.deepEqual(values, ["a", "b", "c", "d"]);
}

async function count(client: Client, peer: Peer): Promise<void> {
  const counter = new Counter(client, "pairs/go/counter");
  const numbers = await Promise.all(
    Array.from({ length: 40 }, async (_, index) =>
      index % 2 === 0 ? counter.add() : BigInt(await peer.ask("add", counter.name)),
    ),
  );
  assert.equal(new Set(numbers).size, numbers.length);
  assert.equal(await counter.get(), BigInt(numbers.length));
}

const tryPairs = async (launch: Launch, members: readonly ServerUnderTest[], pairs: Pairs) => {
  const hosts = members.map(({ endpoint }) => new URL(endpoint).host).join(",");
  await using client = await connect(members.map(({ endpoint }) => endpoint));
  await using peer = new Peer({ ...launch, args: [...launch.args, hosts] });
  const outcomes: Outcome[] = [];
  for (const [name, work] of pairs(client, peer)) outcomes.push(await outcomeOf(name, work));
  return outcomes;
};

export const tryGoPairs = (launch: Launch, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> =>
  tryPairs(launch, members, (client, peer) => [...common("Go")(client, peer), ...experimental(client, peer)]);

export const tryJetcdPairs = (launch: Launch, members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> =>
  tryPairs(launch, members, common("jetcd"));
