// Measures the memory that a process retains per operation, and the size to which a cache grows.
import assert from "node:assert/strict";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";

/** Performs one operation and asserts its outcome. `id` is never repeated, so that every name can be new. */
export type Operation = (id: number) => Promise<unknown>;

export interface Case {
  readonly name: string;
  /** The number of operations in a round. */
  readonly count: number;
  readonly run: Operation;
  /** Default: 8. */
  readonly concurrency?: number;
  /** For an operation that fills a cache: the number of rounds after the first, and how much the process may grow during them. */
  readonly cache?: { readonly rounds: number; readonly maxBytes: number };
}

/** What a round may retain. It is the noise of the measurement, so a case resolves this much divided by its `count`. */
export const maxRoundBytes = 24 * 1024;
/** Code is compiled, bounded tables fill and pooled connections come and go in some rounds, whereas a leak is in all. */
const maxRounds = 20;

let nextId = 0;

export async function runRound({ count, run, concurrency = 8 }: Omit<Case, "name">): Promise<void> {
  let left = count;
  const work = async (): Promise<void> => {
    while (left-- > 0) await run(nextId++);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

export class Meter {
  readonly #dir: string;
  /** The flags of Node.js for a process under measurement. */
  readonly nodeFlags: readonly string[];

  private constructor(dir: string) {
    this.#dir = dir;
    const probe = new URL(`probe.ts?dir=${encodeURIComponent(dir)}`, import.meta.url);
    // V8 would otherwise optimize and discard code, and work in the background, while a process is measured. Only the inner
    // loop of bcrypt is too slow without that.
    const steady = [
      "--single-threaded",
      "--no-flush-bytecode",
      "--no-lazy-feedback-allocation",
      "--no-sparkplug",
      "--no-maglev",
      "--turbo-filter=_encipher",
    ];
    this.nodeFlags = ["--expose-gc", ...steady, `--import=${probe}`];
  }

  static async build(dir: string): Promise<Meter> {
    const source = join(repositoryRoot, "test/robustness/retention/malloc-usage.c");
    await mustRun("cc", ["-shared", "-fPIC", "-o", join(dir, "malloc-usage.node"), source]);
    return new Meter(dir);
  }

  async retainedBytes(pid: number): Promise<number> {
    // Lets the last connections of a round close. If one is late, the round is merely repeated.
    await setTimeout(40);
    const response = await text(connect(join(this.#dir, `${pid}.sock`)));
    assert.match(response, /^\d+$/);
    return Number(response);
  }

  /**
   * Returns the growth per round once it has been within the noise twice in a row, because memory that is freed can hide a leak
   * once. Pairs of rounds count too, because some tables grow and shrink in turn. Otherwise returns the median.
   */
  async bytesPerRound(pid: number, round: () => Promise<void>): Promise<number> {
    await round();
    const sizes = [await this.retainedBytes(pid)];
    const growthsOver = (span: number): number[] => sizes.slice(span).map((size, at) => (size - sizes[at]!) / span);
    while (sizes.length <= maxRounds) {
      await round();
      sizes.push(await this.retainedBytes(pid));
      for (const span of [1, 2]) {
        const [before = Number.NaN, last = Number.NaN] = [-1 - span, -1].map((at) => growthsOver(span).at(at));
        if (Math.max(Math.abs(before), Math.abs(last)) <= maxRoundBytes) return (before + last) / 2;
      }
    }
    const growths = growthsOver(2).sort((a, b) => a - b);
    return growths[Math.floor(growths.length / 2)]!;
  }

  /** Returns the difference between the largest and the smallest size, because a cache may start with earlier entries. */
  async #cacheBytes(pid: number, rounds: number, round: () => Promise<void>): Promise<number> {
    await round();
    const sizes = [await this.retainedBytes(pid)];
    while (sizes.length <= rounds) {
      await round();
      sizes.push(await this.retainedBytes(pid));
    }
    return Math.max(...sizes) - Math.min(...sizes);
  }

  /** Adds a subtest that fails if the process retains memory for the operation, or if its cache exceeds the limit. */
  async check(t: TestContext, pid: number, one: Case, round = () => runRound(one)): Promise<void> {
    const { name, count, cache } = one;
    await t.test(name, async (t) => {
      const bytes = await (cache ? this.#cacheBytes(pid, cache.rounds, round) : this.bytesPerRound(pid, round));
      const maxBytes = cache?.maxBytes ?? maxRoundBytes;
      const [divisor, unit] = cache ? [1024, "KiB"] : [count, "bytes per operation"];
      const result = `${Math.round(bytes / divisor)} ${unit}, limit ${Math.round(maxBytes / divisor)}`;
      t.diagnostic(result);
      assert(bytes <= maxBytes, result);
    });
  }
}
