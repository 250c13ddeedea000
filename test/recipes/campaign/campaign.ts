// A stress test: workers contend for locks under injected faults while a checker counts lost updates. The seed
// determines the faults, but not the interleaving.
import { fileURLToPath } from "node:url";
import { type Client, connect } from "../../../sdk/index.ts";
import { createRandom, type Random } from "../../../server/lib/random.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import type { ServerUnderTest, Target } from "../../support/server-under-test.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { OutsideStore } from "./outside-store.ts";
import {
  breakable,
  type FromWorker,
  isShelf,
  type Mode,
  type SectionOutcome,
  type ToWorker,
  targetKey,
  type WorkerOrder,
} from "./protocol.ts";
import { ShelfJudge } from "./shelf-judge.ts";

export interface CampaignOptions {
  readonly mode: Mode;
  readonly seed: number;
  /** Stop after this many critical sections and, in the all-recipes mode, after each recipe was used. */
  readonly sections: number;
  /** If set, also continue until any update was lost, or until every breakable recipe lost one. */
  readonly untilLost?: "something" | "everywhere" | undefined;
  /** Hard time limit. */
  readonly limitMs: number;
  readonly workers?: number;
  readonly loops?: number;
  readonly names?: number;
  /** Mean time between faults. Default: 450 ms. */
  readonly faultPauseMs?: number;
  /** The faults to inject. Default: {@link allFaults}. */
  readonly faults?: readonly Fault[];
}

export interface CampaignReport {
  readonly target: string;
  readonly mode: Mode;
  readonly seed: number;
  readonly elapsedMs: number;
  readonly outcomes: { readonly [O in SectionOutcome]: number };
  /** Lost updates and out-of-order log entries. */
  readonly violations: number;
  /** Accesses that the fenced store rejected. */
  readonly refused: number;
  /** Overlapping critical sections in the external store. */
  readonly overlaps: number;
  /** Longest failover: from killing or pausing a holder to the next holder's first access. */
  readonly takeoverMsMax: number;
  readonly faults: { readonly [fault: string]: number };
  /** In the all-recipes mode: uses and violations per recipe. */
  readonly shelf?: Pick<ShelfJudge, "uses" | "violations">;
}

const ttlSeconds = 1;
const electionTimeoutMs = 100;
const serverArgs = ["--heartbeat-interval", "10", "--election-timeout", String(electionTimeoutMs)];
const endName = "end";
/** Pausing a holder is the most dangerous fault, so it has a higher weight. */
export const allFaults = [
  ...(["stop-holder", "stop-holder", "stop", "kill", "stall", "jump"] as const),
  ...(["cut", "blackhole", "deaf", "slow", "server-stop", "server-kill"] as const),
] as const;
export type Fault = (typeof allFaults)[number];

/** A worker's process, and the proxy that stands between it and the server. */
class Worker {
  readonly #order: Omit<WorkerOrder, "endpoint">;
  readonly #onMessage: (message: FromWorker, worker: Worker) => void;
  readonly proxy: TcpProxy;
  #process: TestProcess | undefined;
  isStopped = false;

  constructor(
    order: Omit<WorkerOrder, "endpoint">,
    proxy: TcpProxy,
    onMessage: (message: FromWorker, worker: Worker) => void,
  ) {
    this.#order = order;
    this.proxy = proxy;
    this.#onMessage = onMessage;
  }

  start(seed: number): void {
    const order: WorkerOrder = { ...this.#order, endpoint: this.proxy.endpoint, seed };
    const program = fileURLToPath(new URL("./worker.js", import.meta.url));
    this.#process = launchNode([program, JSON.stringify(order)], { ipc: true, stdout: "ignore", stderr: "inherit" });
    this.#process.child.on("message", (message) => this.#onMessage(message as FromWorker, this));
  }

  send(message: ToWorker): void {
    // A worker that was just killed misses the message.
    if (this.#process?.child.connected) this.#process.child.send(message, () => undefined);
  }

  stop(): void {
    this.isStopped = true;
    this.#process?.signal("SIGSTOP");
  }

  continue(): void {
    this.isStopped = false;
    this.#process?.signal("SIGCONT");
  }

  async kill(): Promise<void> {
    await this.#process?.kill();
  }

  /** Stops the worker, and kills it after a timeout. */
  async end(): Promise<void> {
    this.continue();
    this.proxy.heal();
    this.send({ kind: "end" });
    await this.#process?.waitForExit(8000);
  }
}

class Referee {
  readonly outcomes = { done: 0, refused: 0, unknown: 0, lost: 0 };
  readonly store: OutsideStore;
  readonly faults: Record<string, number> = {};
  violations = 0;
  takeoverMsMax = 0;
  isAtEnd = false;
  /** By lock name, the worker that most recently entered its critical section and has not left it. */
  readonly holders = new Map<string, Worker>();
  readonly #gone = new Map<string, number>();
  readonly #last = new Map<string, { readonly epoch: bigint; readonly number: number }>();
  readonly #mode: Mode;
  readonly shelf = new ShelfJudge();

  constructor(mode: Mode) {
    this.#mode = mode;
    this.store = new OutsideStore(mode === "outside");
  }

  /** Total number of violations in any mode. */
  get losses(): number {
    const ofShelf = Object.values(this.shelf.violations).reduce((sum, count) => sum + count, 0);
    return this.violations + this.store.lostUpdates + ofShelf;
  }

  /** Whether every recipe was exercised. */
  get hasSeenAll(): boolean {
    return !isShelf(this.#mode) || this.shelf.hasSeenAll;
  }

  /** Whether the expected updates were lost. */
  hasSeenLosses(where: "something" | "everywhere"): boolean {
    if (where === "something" || !isShelf(this.#mode)) return this.losses > 0;
    return breakable.every((recipe) => this.shelf.violations[recipe] > 0);
  }

  hear(message: FromWorker, worker: Worker): void {
    if (message.kind === "confirmed") this.shelf.hear(message);
    else if (message.kind === "addition") this.shelf.hearOfAddition(message.step);
    else if (message.kind === "enter") {
      this.#noteTakeover(message.name);
      this.holders.set(message.name, worker);
    } else if (message.kind === "section") {
      this.outcomes[message.outcome] += 1;
      if (this.holders.get(message.name) === worker) this.holders.delete(message.name);
    } else if (message.kind === "read") {
      const answer = this.store.read(message.name, BigInt(message.token));
      worker.send({ kind: "answer", id: message.id, ...answer });
    } else if (message.kind === "write") {
      const answer = this.store.write(message.name, BigInt(message.token), message.basedOn);
      worker.send({ kind: "answer", id: message.id, ...answer });
    }
  }

  /** Records that a killed or paused worker's locks must fail over. */
  noteGone(worker: Worker): void {
    for (const [name, holder] of this.holders) if (holder === worker) this.#gone.set(name, performance.now());
  }

  #noteTakeover(name: string): void {
    const goneMs = this.#gone.get(name);
    if (goneMs === undefined) return;
    this.#gone.delete(name);
    this.takeoverMsMax = Math.max(this.takeoverMsMax, performance.now() - goneMs);
  }

  count(fault: string): void {
    this.faults[fault] = (this.faults[fault] ?? 0) + 1;
  }

  /** Checks the writes to the cluster in revision order. */
  async follow(client: Client, names: readonly string[], signal: AbortSignal): Promise<void> {
    const range = { prefix: isShelf(this.#mode) ? "" : targetKey("") };
    const watch = client.watch(range, { startRevision: 1n, resync: "error", signal });
    const values = new Map<string, number>();
    try {
      for await (const { events } of watch) {
        if (isShelf(this.#mode)) this.shelf.judge(events);
        for (const event of events) {
          if (event.key === targetKey(endName)) this.isAtEnd = true;
          if (event.type !== "put" || !names.some((name) => targetKey(name) === event.key)) continue;
          if (this.#mode === "election") this.#judgeEntry(event.key, event.kv.value);
          else this.#judgeCount(values, event.key, Number(event.kv.value));
        }
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Each update must be based on the previous one; otherwise an update was lost. */
  #judgeCount(values: Map<string, number>, key: string, value: number): void {
    if (value !== (values.get(key) ?? 0) + 1) this.violations += 1;
    values.set(key, value);
  }

  /** Epochs must not decrease, and each epoch's entries must be in order. */
  #judgeEntry(key: string, text: string): void {
    const [epochText = "0", numberText] = text.split(":");
    const epoch = BigInt(epochText);
    const number = Number(numberText);
    const last = this.#last.get(key) ?? { epoch: 0n, number: 0 };
    const isInOrder = epoch === last.epoch ? number === last.number + 1 : epoch > last.epoch && number === 1;
    if (!isInOrder) this.violations += 1;
    this.#last.set(key, { epoch, number });
  }
}

/** Injects faults into the workers, the network and the server. */
class FaultInjector {
  readonly #random: Random;
  readonly #workers: readonly Worker[];
  readonly #server: ServerUnderTest;
  readonly #referee: Referee;
  readonly #pauseMs: number;
  readonly #faults: readonly Fault[];
  readonly #healing = new Set<Promise<void>>();

  constructor(
    random: Random,
    workers: readonly Worker[],
    server: ServerUnderTest,
    referee: Referee,
    { faultPauseMs = 450, faults = allFaults }: Pick<CampaignOptions, "faultPauseMs" | "faults">,
  ) {
    this.#random = random;
    this.#workers = workers;
    this.#server = server;
    this.#referee = referee;
    this.#pauseMs = faultPauseMs;
    this.#faults = faults;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await sleep(this.#pauseMs / 3 + this.#random.below((this.#pauseMs * 4) / 3));
      if (signal.aborted) break;
      await this.#strike();
    }
    await Promise.all(this.#healing);
  }

  async #strike(): Promise<void> {
    const fault = this.#faults[this.#random.below(this.#faults.length)] as Fault;
    const worker = this.#pickWorker(fault === "stop-holder");
    if (worker === undefined) return;
    this.#referee.count(fault);
    await this.#inflict(fault, worker);
  }

  /** Picks a running worker; with `isHolder`, one in a critical section if there is one. */
  #pickWorker(isHolder: boolean): Worker | undefined {
    const holders = [...this.#referee.holders.values()];
    const choice = (isHolder && holders.length > 0 ? holders : this.#workers).filter(({ isStopped }) => !isStopped);
    // Keep at least one worker running.
    if (this.#workers.filter(({ isStopped }) => !isStopped).length < 2) return undefined;
    return choice[this.#random.below(Math.max(1, choice.length))];
  }

  async #inflict(fault: Fault, worker: Worker): Promise<void> {
    const ttlMs = ttlSeconds * 1000;
    const { proxy } = worker;
    switch (fault) {
      case "stop-holder":
        this.#referee.noteGone(worker);
        worker.stop();
        // Long enough for another worker to take over the lock.
        return this.#later(ttlMs * 1.5 + this.#random.below(ttlMs * 1.5), () => worker.continue());
      case "stop":
        this.#referee.noteGone(worker);
        worker.stop();
        return this.#later(this.#random.below(ttlMs * 3), () => worker.continue());
      case "kill":
        this.#referee.noteGone(worker);
        await worker.kill();
        worker.start(this.#random.below(2 ** 31));
        return;
      case "cut":
        return proxy.cut(this.#random.below(2) === 0 ? "reset" : "end");
      case "blackhole":
        proxy.blackhole();
        return this.#later(this.#random.below(ttlMs * 2), () => proxy.heal());
      case "deaf":
        proxy.blackhole(this.#random.below(2) === 0 ? "toServer" : "toClient");
        return this.#later(this.#random.below(ttlMs * 2), () => proxy.heal());
      case "slow":
        proxy.delay(this.#random.below(400));
        return this.#later(this.#random.below(ttlMs * 2), () => proxy.heal());
      case "stall":
        return worker.send({ kind: "stall", ms: this.#random.below(ttlMs * 2) });
      case "jump":
        return worker.send({ kind: "jump", ms: (this.#random.below(2) === 0 ? 1 : -1) * 3_600_000 });
      case "server-stop":
        await this.#server.pause();
        await sleep(this.#random.below(ttlMs * 1.5));
        return this.#server.resume();
      case "server-kill":
        await this.#server.kill();
        return this.#server.start();
      default:
        fault satisfies never;
    }
  }

  #later(ms: number, heal: () => void): void {
    const healing = sleep(ms).then(heal);
    this.#healing.add(healing);
    void healing.finally(() => this.#healing.delete(healing));
  }
}

/** Runs a stress test on a fresh server of `target`. */
export async function runCampaign(target: Target, options: CampaignOptions): Promise<CampaignReport> {
  const { mode, seed, workers: workersMax = 4, loops = 4, names: namesMax = 6 } = options;
  const startMs = performance.now();
  await using server = await target.start({ args: serverArgs, startTimeoutMs: 120_000 });
  const random = createRandom(seed);
  const referee = new Referee(mode);
  const names = Array.from({ length: namesMax }, (_, index) => `campaign/${index}`);
  const order = { mode, names, ttlSeconds, electionTimeoutMs, loops, seed: 0 };
  const workers: Worker[] = [];
  const client = await connect({ endpoints: server.endpoint, electionTimeout: electionTimeoutMs });
  const ending = new AbortController();
  const watching = new AbortController();
  const following = referee.follow(client, names, watching.signal);
  following.catch(() => undefined);
  try {
    for (let index = 0; index < workersMax; index++) {
      const proxy = await TcpProxy.start(server.endpoint);
      const worker = new Worker({ ...order, name: `worker-${index}` }, proxy, (message, who) =>
        referee.hear(message, who),
      );
      workers.push(worker);
      worker.start(random.below(2 ** 31));
    }
    const injector = new FaultInjector(random.fork("weather"), workers, server, referee, options);
    const striking = injector.run(ending.signal);
    const isDone = (): boolean =>
      performance.now() - startMs > options.limitMs ||
      (referee.outcomes.done >= options.sections &&
        referee.hasSeenAll &&
        (options.untilLost === undefined || referee.hasSeenLosses(options.untilLost)));
    await waitFor("the campaign ends", isDone, options.limitMs + 60_000);
    ending.abort();
    await striking;
    await Promise.all(workers.map((worker) => worker.end()));
    // Write an end marker, so that the checker sees all earlier writes.
    await client.kv.put(targetKey(endName), "end");
    await waitFor("the referee has seen everything", () => referee.isAtEnd);
    if (isShelf(mode)) await referee.shelf.finish(client);
  } finally {
    ending.abort();
    await Promise.all(workers.map((worker) => worker.kill()));
    await Promise.all(workers.map((worker) => worker.proxy.close()));
    watching.abort();
    await following;
    await client.close();
  }
  return {
    target: target.name,
    mode,
    seed,
    elapsedMs: performance.now() - startMs,
    outcomes: referee.outcomes,
    violations: referee.losses,
    refused: referee.store.refused + referee.outcomes.refused,
    overlaps: referee.store.overlaps,
    takeoverMsMax: referee.takeoverMsMax,
    faults: referee.faults,
    ...(isShelf(mode) ? { shelf: referee.shelf } : {}),
  };
}
