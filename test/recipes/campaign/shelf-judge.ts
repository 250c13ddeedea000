// Checks each recipe's guarantees against the store's events: its own keys, and markers that workers write while
// holding it.
import { Queue } from "../../../recipes/index.ts";
import { type Client, op, type WatchEvent } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import {
  type AdditionStep,
  type Confirmed,
  permits,
  type ShelfRecipe,
  shelfKey,
  shelfName,
  shelfRecipes,
} from "./protocol.ts";

type Counts = { [R in ShelfRecipe]: number };

const noCounts = (): Counts => Object.fromEntries(shelfRecipes.map((recipe) => [recipe, 0])) as Counts;

export class ShelfJudge {
  /** Violations by recipe. */
  readonly violations = noCounts();
  /** Uses by recipe. An unused recipe was not checked. */
  readonly uses = noCounts();
  /** Holder and waiter keys that currently exist. */
  readonly #queued = new Set<string>();
  /** By name, the holders that have written a marker. */
  readonly #inside = new Map<string, Map<string, string>>();
  readonly #counts = new Map<string, number>();
  readonly #epochs = new Map<string, { readonly epoch: bigint; readonly number: number }>();
  readonly #messages = new Set<string>();
  readonly #confirmed: { readonly [R in "queue" | "counter" | "topic"]: string[] } = {
    queue: [],
    counter: [],
    topic: [],
  };
  /** Additions with an unknown outcome. */
  #openAdditions = 0;
  #lastSlot = 0;
  readonly #arrived = new Set<string>();

  /** Whether every recipe was exercised. */
  get hasSeenAll(): boolean {
    return shelfRecipes.every((recipe) => this.uses[recipe] > 0);
  }

  /** Records an operation that a worker saw succeed. */
  hear({ recipe, value }: Confirmed): void {
    this.#confirmed[recipe].push(value);
    if (recipe === "counter") this.uses.counter += 1;
  }

  hearOfAddition(step: AdditionStep): void {
    this.#openAdditions += step === "begun" ? 1 : -1;
  }

  /** Checks the events of one revision. */
  judge(events: readonly WatchEvent<string>[]): void {
    for (const event of events) {
      if (event.key.startsWith("shelf/")) this.#follow(event);
      else if (event.type === "put" && event.key.startsWith("shelf-data/"))
        this.#judgeMark(event.key, event.kv.value, event);
    }
  }

  /** The recipes' own keys. */
  #follow(event: WatchEvent<string>): void {
    const { key } = event;
    const [, recipe = "", name = ""] = key.split("/");
    if (event.type === "delete") {
      this.#queued.delete(key);
      this.#arrived.delete(key);
      this.#inside.get(`${recipe}/${name}`)?.delete(key);
      return;
    }
    if (event.type !== "put") return;
    this.#queued.add(key);
    if (recipe === "topic" && key.includes("/messages/") && event.isCreate) {
      if (this.#messages.has(event.kv.value)) this.#blame("topic");
      this.#messages.add(event.kv.value);
      this.uses.topic += 1;
    }
    if (recipe !== "barrier") return;
    if (key.includes("/waiters/")) this.#arrived.add(key);
    else if (key.endsWith("/ready")) {
      // All participants must be present when the round starts.
      const there = [...this.#arrived].filter((waiter) => waiter.startsWith(`shelf/barrier/${name}/`));
      if (there.length < 2) this.#blame("barrier");
      for (const waiter of there) this.#arrived.delete(waiter);
      this.uses.barrier += 1;
    }
  }

  /** Checks a marker that a worker wrote as a holder. */
  #judgeMark(key: string, value: string, event: Extract<WatchEvent<string>, { type: "put" }>): void {
    const [, recipeText = "", name = ""] = key.split("/");
    const recipe = recipeText as ShelfRecipe;
    this.uses[recipe] += 1;
    switch (recipe) {
      case "semaphore":
      case "rwlock":
        this.#judgeInside(recipe, name, value);
        return;
      case "locks":
        // Each value must be based on the previous one.
        if (Number(value) !== (this.#counts.get(key) ?? 0) + 1) this.#blame(recipe);
        this.#counts.set(key, Number(value));
        return;
      case "queue":
      case "once":
        if (!event.isCreate) this.#blame(recipe);
        return;
      case "singleton":
        this.#judgeEpoch(key, value);
        return;
      case "schedule":
        if (Number(value) <= this.#lastSlot) this.#blame(recipe);
        this.#lastSlot = Math.max(this.#lastSlot, Number(value));
        return;
      default:
        throw new Error(`nobody should write ${key}`);
    }
  }

  /** `value` holds the lock mode and the holder's key. */
  #judgeInside(recipe: "semaphore" | "rwlock", name: string, value: string): void {
    const [side = "", ...rest] = value.split(" ");
    const holder = rest.join(" ");
    const place = `${recipe}/${name}`;
    const inside = this.#inside.get(place) ?? new Map<string, string>();
    this.#inside.set(place, inside);
    // A marker whose holder key is gone comes from a holder that lost the lock.
    if (this.#queued.has(holder)) inside.set(holder, side);
    else this.#blame(recipe);
    const writers = [...inside.values()].filter((other) => other === "write").length;
    const isTooFull = recipe === "semaphore" ? inside.size > permits : writers > 0 && inside.size > 1;
    if (isTooFull) this.#blame(recipe);
  }

  #judgeEpoch(key: string, value: string): void {
    const [epochText = "0", numberText] = value.split(":");
    const epoch = BigInt(epochText);
    const number = Number(numberText);
    const last = this.#epochs.get(key) ?? { epoch: 0n, number: 0 };
    const isInOrder = epoch === last.epoch ? number === last.number + 1 : epoch > last.epoch && number === 1;
    if (!isInOrder) this.#blame("singleton");
    this.#epochs.set(key, { epoch, number });
  }

  #blame(recipe: ShelfRecipe): void {
    this.violations[recipe] += 1;
  }

  /** After all workers have stopped, checks that every confirmed write exists. */
  async finish(client: Client): Promise<void> {
    await using queue = new Queue(client, shelfName("queue", 0));
    const consumer = queue.consume(async (item) => {
      await item.done(client.txn().then(op.put(shelfKey("queue", item.value), "1")));
    });
    await waitFor("the queue is empty", async () => {
      const { ready, delayed, claimed } = await queue.inspect();
      return ready + delayed + claimed === 0;
    });
    await consumer.close();
    const marks = await client.kv.keys({ prefix: shelfKey("queue", "") });
    const doneItems = new Set(marks.map(({ key }) => key.slice(shelfKey("queue", "").length)));
    // A confirmed addition must have been processed, and a confirmed cancellation must not.
    const isWrong = (value: string): boolean => doneItems.has(value) === value.startsWith("canceled-");
    this.violations.queue += this.#confirmed.queue.filter(isWrong).length;
    const numbers = this.#confirmed.counter;
    const total = Number((await client.kv.get(shelfName("counter", 0)))?.value ?? 0);
    const isCounted = total >= numbers.length && total <= numbers.length + this.#openAdditions;
    this.violations.counter += numbers.length - new Set(numbers).size + (isCounted ? 0 : 1);
    this.violations.topic += this.#confirmed.topic.filter((text) => !this.#messages.has(text)).length;
  }
}
