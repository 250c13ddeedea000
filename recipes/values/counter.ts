// A number that many count up and down.
import { type Client, CodecError } from "../../sdk/index.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { ExactCell } from "./atomic-value.ts";

export interface ValueOptions {
  /** The session under which changes leave their traces. Default: the one that the recipes of the client share. */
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
 * A counter by name, stored as a decimal number in text; one that does not exist is 0.
 *
 * Each addition counts exactly once, though connections break and answers are lost. Those that come while one is on its way
 * travel together, so one process may add thousands of times a second.
 *
 * @example
 * const orders = new Counter(client, "counters/orders");
 * const number = await orders.add();
 *
 * @example A block of numbers to hand out without asking again; what is left of it when the process ends is never used
 * const last = await new Counter(client, "counters/orders").add(100n);
 * const block = { first: last - 99n, last };
 */
export class Counter {
  readonly #cell: ExactCell;
  readonly #waiting: Addition[] = [];
  #isAdding = false;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: ValueOptions = {}) {
    this.#cell = new ExactCell(client, name, sessionsOf(client, options.session));
  }

  get name(): string {
    return this.#cell.name;
  }

  /** What it stands at. */
  async get(options: WaitOptions = {}): Promise<bigint> {
    return this.#parse((await this.#cell.patiently(options, (patience) => this.#cell.read(patience)))?.value);
  }

  /**
   * Adds to it, 1 unless told otherwise, and returns what it then stands at. No two additions return the same number as long
   * as all amounts are positive.
   *
   * @throws {CodecError} Something else than a number is stored under the name.
   * @throws {UnconfirmedError} Whether it was counted could not be found out before the session ended.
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
        await this.#cell.patiently({}, (patience) => this.#cell.change(add, patience));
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
    throw new CodecError(`${this.name}: expected a number in text, found something else`, { key: this.name });
  }
}
