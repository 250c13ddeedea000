// Keeps shards away from a process that crashes soon after each start. Every start of it leaves a member key that looks alive
// until its session expires, so only what a member writes later proves that it has lasted.
//
// Each member states its uptime, in steps. One that has seen a member crash early also states a minimum uptime, and younger
// members then get no further shards. Without such a crash nobody waits, so a deploy still moves each shard once.

import { type Entry, provenUptimeSeconds } from "./layout.ts";

/** A single crash may be chance, and its replacement should not stay idle for long. */
const afterOneCrashSeconds = 20;
const afterMoreCrashesSeconds = 60;
/** The first step lets a member that is itself young outrank those that crash. */
const uptimeStepsSeconds = [10, afterOneCrashSeconds, afterMoreCrashesSeconds, provenUptimeSeconds];
/** Longer than the time between the crashes of a process that dies whenever it has waited and gets a shard. */
const crashMemoryMs = 120_000;

export type ProbationStatus = Pick<Entry, "uptimeSeconds" | "minUptimeSeconds">;

/**
 * Returns the uptime below which one of `eligible` gets no further shards. The oldest of them always has it. It is 0 while
 * a member has an SDK without this rule, because members that divide the free shards differently leave some without an owner.
 */
export function requiredUptimeSeconds(members: readonly Entry[], eligible: readonly Entry[]): number {
  if (members.some(({ uptimeSeconds }) => uptimeSeconds === undefined)) return 0;
  const demanded = Math.max(0, ...members.map(({ minUptimeSeconds }) => minUptimeSeconds));
  return Math.min(demanded, Math.max(0, ...eligible.map(({ uptimeSeconds = 0 }) => uptimeSeconds)));
}

/** Computes the fields that this process states. */
export class Probation {
  readonly #nowMs: () => number;
  readonly #isDue: (atMs: number) => boolean;
  #joined: { readonly revision: bigint | undefined; readonly atMs: number } = { revision: undefined, atMs: 0 };
  #seenCrashes = 0;
  /** The crashes that followed each other within {@link crashMemoryMs}. */
  #recentCrashes = 0;
  #forgetAtMs = Number.NEGATIVE_INFINITY;

  /** @param isDue Returns whether a time has come. If not, `update` is called again then. */
  constructor(nowMs: () => number, isDue: (atMs: number) => boolean) {
    this.#nowMs = nowMs;
    this.#isDue = isDue;
  }

  /** @param earlyCrashes How many the view has shown so far. */
  update(own: Entry | undefined, earlyCrashes: number): ProbationStatus {
    const revision = own?.createRevision;
    if (revision === undefined || revision !== this.#joined.revision) this.#joined = { revision, atMs: this.#nowMs() };
    if (this.#isDue(this.#forgetAtMs)) this.#recentCrashes = 0;
    if (earlyCrashes > this.#seenCrashes) this.#forgetAtMs = this.#nowMs() + crashMemoryMs;
    this.#recentCrashes += earlyCrashes - this.#seenCrashes;
    this.#seenCrashes = earlyCrashes;
    const isWary = !this.#isDue(this.#forgetAtMs);
    return {
      uptimeSeconds: uptimeStepsSeconds.findLast((seconds) => this.#isDue(this.#joined.atMs + seconds * 1000)) ?? 0,
      minUptimeSeconds: !isWary ? 0 : this.#recentCrashes > 1 ? afterMoreCrashesSeconds : afterOneCrashSeconds,
    };
  }
}
