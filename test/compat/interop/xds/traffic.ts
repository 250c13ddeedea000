// Sends calls through an xDS client and checks where they arrive.
import assert from "node:assert/strict";
import { waitFor } from "../../../support/wait.ts";
import type { XdsClient } from "./clients.ts";

const concurrency = 16;
/** After an outage, clients reconnect with a backoff of up to 30 s (Envoy), or of about the outage's length (gRPC). */
const updateTimeoutMs = 90_000;

/** The results of a series of calls. */
export class Tally {
  /** The number of calls by outcome. */
  readonly counts = new Map<string, number>();
  total = 0;
  failed = 0;
  lastError: string | undefined;

  /** The outcomes, sorted and comma-separated. */
  get outcomes(): string {
    return [...this.counts.keys()].sort().join();
  }

  toString(): string {
    return [...[...this.counts].map((entry) => entry.join(": ")).sort(), this.lastError].filter(Boolean).join(", ");
  }
}

/** The calls of one client to one service. */
export class Traffic {
  readonly #client: XdsClient;
  readonly #service: string;

  constructor(client: XdsClient, service: string) {
    this.#client = client;
    this.#service = service;
  }

  /** Makes `count` calls, and more for as long as `goesOn` returns true. */
  async send(count: number, goesOn = (): boolean => false): Promise<Tally> {
    const tally = new Tally();
    const loop = async (): Promise<void> => {
      while (tally.total < count || goesOn()) {
        tally.total++;
        const { outcome, error } = await this.#client.call(this.#service);
        tally.counts.set(outcome, (tally.counts.get(outcome) ?? 0) + 1);
        if (error === undefined) continue;
        tally.failed++;
        tally.lastError = error;
      }
    };
    await Promise.all(Array.from({ length: concurrency }, loop));
    return tally;
  }

  /** Waits until 128 consecutive calls have exactly these outcomes. No call may reach its deadline meanwhile. */
  async reaches(...outcomes: readonly string[]): Promise<void> {
    const expected = outcomes.toSorted().join();
    let tally = new Tally();
    const isMet = async (): Promise<boolean> => {
      tally = await this.send(128);
      assert.ok(!tally.counts.has("DEADLINE_EXCEEDED"), `a call hung before the outcomes were ${expected}`);
      return tally.outcomes === expected;
    };
    await waitFor(`the outcomes are ${expected}`, isMet, updateTimeoutMs, 20).catch((error: Error) => {
      throw new Error(`${this.#service}: ${error.message} (${tally})`, { cause: error });
    });
  }

  /**
   * Checks that each backend's calls, relative to those of the last backend, are within `tolerance` of its weight.
   * gRPC clients choose at random, so the caller's `count` must put the bounds five standard deviations away.
   */
  async splits(weights: Readonly<Record<string, number>>, count: number, tolerance: number): Promise<string> {
    const names = Object.keys(weights);
    await this.reaches(...names);
    const tally = await this.send(count);
    assert.equal(tally.outcomes, names.toSorted().join(), String(tally));
    const last = names.at(-1)!;
    const ratios = names.map((name) => {
      const ratio = tally.counts.get(name)! / tally.counts.get(last)!;
      assert.ok(Math.abs(ratio / (weights[name]! / weights[last]!) - 1) <= tolerance, `wrong split: ${tally}`);
      return ratio.toFixed(2);
    });
    return `${ratios.join(" : ")} in ${count} calls`;
  }

  /** Makes calls throughout `work`, and at least `minCount`. None may fail. */
  async survives(work: () => Promise<unknown>, minCount = 0): Promise<string> {
    let isWorking = true;
    const working = work().finally(() => {
      isWorking = false;
    });
    const sending = this.send(minCount, () => isWorking);
    // The next case must not start while `work` still has a server stopped.
    await Promise.allSettled([sending, working]);
    const [tally] = await Promise.all([sending, working]);
    const figure = `${tally.failed} of ${tally.total} calls failed`;
    assert.equal(tally.failed, 0, `${figure} (${tally})`);
    return figure;
  }
}
