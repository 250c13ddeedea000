// A distributed counter.

import { type Client, CodecError } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { AtomicValue } from "./atomic-value.ts";

/** Options of {@link Counter}. */
export interface ValueOptions {
  /** The session that idempotency keys are attached to. Default: the client's shared session. */
  readonly session?: SessionInit | undefined;
}

interface Addition {
  readonly amount: bigint;
  readonly resolve: (value: bigint) => void;
  readonly reject: (error: unknown) => void;
}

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
  readonly #cell: AtomicValue;
  readonly #waiting: Addition[] = [];
  #isAdding = false;

  /** Sends no requests. `name` is the counter's key and must not be empty. */
  constructor(client: Client, name: string, options: ValueOptions = {}) {
    checkOptions(options, ["session"], "Counter");
    this.#cell = new AtomicValue(client, name, sessionsOf(client, options.session));
  }

  /** The name given at creation, from which the keys in the store are derived. */
  get name(): string {
    return this.#cell.name;
  }

  /**
   * Returns the current value.
   *
   * @throws {CodecError} The key does not hold a decimal integer.
   * @throws {WaitTimeoutError} `timeout` elapsed.
   */
  async get(options: WaitOptions = {}): Promise<bigint> {
    return this.#parse((await this.#cell.withDeadline(options, (deadline) => this.#cell.read(deadline)))?.value);
  }

  /**
   * Adds an integer `amount` (default: 1) and returns the new value. If all amounts are positive, every call returns a
   * different value. Waits indefinitely while the cluster is unavailable.
   *
   * @throws {CodecError} The key does not hold a decimal integer.
   * @throws {UnconfirmedError} The session was lost before the outcome could be determined.
   */
  add(amount: bigint | number = 1n): Promise<bigint> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ amount: BigInt(amount), resolve, reject });
      if (!this.#isAdding) void this.#addAll();
    });
  }

  async #addAll(): Promise<void> {
    this.#isAdding = true;
    while (this.#waiting.length > 0) {
      const together = this.#waiting.splice(0);
      const sum = together.reduce((total, { amount }) => total + amount, 0n);
      let before = 0n;
      try {
        const add = (stored: { readonly value: Uint8Array } | undefined): Uint8Array => {
          before = this.#parse(stored?.value);
          return encoder.encode(String(before + sum));
        };
        await this.#cell.withDeadline({}, (deadline) => this.#cell.change(add, deadline));
        for (const { amount, resolve } of together) {
          before += amount;
          resolve(before);
        }
      } catch (error) {
        for (const { reject } of together) reject(error);
      }
    }
    this.#isAdding = false;
  }

  #parse(stored: Uint8Array | undefined): bigint {
    if (stored === undefined) return 0n;
    const text = decoder.decode(stored);
    if (/^-?\d+$/.test(text)) return BigInt(text);
    throw new CodecError(`invalid value of counter ${this.name}: expected a decimal integer`, { key: this.name });
  }
}
