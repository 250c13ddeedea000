// A distributed counter.

import { type CallOptions, type Client, CodecError } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { type Batch, Batcher, SharedWriters } from "../internal/batcher.ts";
import { noteUse } from "../internal/denial-advice.ts";
import type { RecipeOptions } from "../options.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { AtomicValue, type Stored } from "./atomic-value.ts";

const batchers = new SharedWriters<Batcher<bigint, bigint>>("counter-batchers");
const decoder = new TextDecoder();
const encoder = new TextEncoder();

/**
 * A distributed counter, stored as a decimal string. A missing key counts as 0.
 *
 * Each addition is applied exactly once, even if connections break or responses are lost. Additions made while a write
 * is in flight are batched, so one process can add thousands of times per second.
 *
 * @example
 * const orders = new Counter(client, "counters/orders");
 * const number = await orders.add();
 *
 * @example Reserving a block of IDs; unused ones are lost when the process exits
 * const last = await new Counter(client, "counters/orders").add(100n);
 * const block = { first: last - 99n, last };
 */
export class Counter {
  readonly #sessions: Sessions;
  readonly #value: AtomicValue;
  readonly #batcher: Batcher<bigint, bigint>;

  /** Sends no requests. `name` is the counter's key and must not be empty. */
  constructor(client: Client, name: string, options: RecipeOptions = {}) {
    checkOptions(options, ["session"], "Counter");
    this.#sessions = sessionsOf(client, options.session);
    this.#value = new AtomicValue(client, name, this.#sessions);
    noteUse(client, "counters", name);
    this.#batcher = new Batcher(client, `counter ${name}`, (batch) => this.#addAll(batch));
  }

  /** The name given at creation, from which the keys in the store are derived. */
  get name(): string {
    return this.#value.name;
  }

  /**
   * Returns the current value.
   *
   * @throws {CodecError} The key does not hold a decimal integer.
   * @throws {TimeoutError} `timeout` elapsed.
   */
  async get(options: CallOptions = {}): Promise<bigint> {
    return this.#parse((await this.#value.withDeadline(options, (deadline) => this.#value.read(deadline)))?.value);
  }

  /**
   * Adds an integer `amount` (default: 1) and returns the new value. If all amounts are positive, every call returns a
   * different value.
   *
   * @throws {CodecError} The key does not hold a decimal integer.
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed. `AbortError` if `signal` aborted. Nothing was added
   *   unless `outcome` is `unknown`.
   * @throws {IndeterminateError} The session ended before the outcome could be determined.
   */
  async add(amount: bigint | number = 1n, options: CallOptions = {}): Promise<bigint> {
    return batchers.use(this.#sessions, this.name, this.#batcher, (batcher) => batcher.add(BigInt(amount), options));
  }

  /** Returns the value after each addition. */
  async #addAll({ deadline, take, putBack }: Batch<bigint>): Promise<readonly bigint[]> {
    let values: readonly bigint[] = [];
    const add = (stored: Stored): Uint8Array | undefined => {
      let value = this.#parse(stored?.value);
      values = take().map((amount) => (value += amount));
      return values.length === 0 ? undefined : encoder.encode(String(value));
    };
    await this.#value.change(add, deadline, putBack);
    return values;
  }

  #parse(stored: Uint8Array | undefined): bigint {
    if (stored === undefined) return 0n;
    const text = decoder.decode(stored);
    if (/^-?\d+$/.test(text)) return BigInt(text);
    throw new CodecError(`invalid value of counter ${this.name}: expected a decimal integer`, { key: this.name });
  }
}
