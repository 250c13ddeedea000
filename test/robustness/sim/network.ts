// The simulated peer network: latency, loss, duplication, reordering and partitions. It does not inspect messages.
import type { Random } from "../../../server/lib/random.ts";
import type { FaultProfile } from "./fault-profile.ts";
import type { Scheduler } from "./scheduler.ts";

export class Network {
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #profile: FaultProfile["network"];
  /** Blocked directions, as `from>to`. */
  readonly #cut = new Set<string>();
  /** When each link was last interrupted. */
  readonly #brokenMs = new Map<string, number>();
  /** The number of resets of each direction's connection. */
  readonly #resets = new Map<string, number>();
  /** Added to the latency of every message. */
  extraDelayMs = 0;
  #isCalm = false;
  lost = 0;
  doubled = 0;
  late = 0;

  constructor(scheduler: Scheduler, random: Random, profile: FaultProfile["network"]) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#profile = profile;
  }

  /** Disables loss and extra latency. */
  calm(): void {
    this.#isCalm = true;
    this.extraDelayMs = 0;
    this.healAll();
  }

  cut(from: bigint, to: bigint): void {
    this.#cut.add(`${from}>${to}`);
    this.#break(from, to);
  }

  /** Resets the connection that carries the messages from one member to another. */
  reset(from: bigint, to: bigint): void {
    this.#resets.set(`${from}>${to}`, this.connectionOf(from, to) + 1);
    this.#break(from, to);
  }

  /** Identifies the current connection. A message arrives only if that is still the one that it was sent on. */
  connectionOf(from: bigint, to: bigint): number {
    return this.#resets.get(`${from}>${to}`) ?? 0;
  }

  healAll(): void {
    for (const way of this.#cut) {
      const [from = "", to = ""] = way.split(">");
      this.#break(BigInt(from), BigInt(to));
    }
    this.#cut.clear();
  }

  isCut(from: bigint, to: bigint): boolean {
    return this.#cut.has(`${from}>${to}`);
  }

  get isWhole(): boolean {
    return this.#cut.size === 0;
  }

  /** Blocking either direction breaks the connection. */
  #break(a: bigint, b: bigint): void {
    this.#brokenMs.set(a < b ? `${a}-${b}` : `${b}-${a}`, this.#scheduler.nowMs);
  }

  /** When the link between two members was last interrupted. Undefined while they are partitioned. */
  brokenMs(a: bigint, b: bigint): number | undefined {
    if (this.isCut(a, b) || this.isCut(b, a)) return undefined;
    return this.#brokenMs.get(a < b ? `${a}-${b}` : `${b}-${a}`) ?? 0;
  }

  /** Draws the latency of one message. */
  delayMs(): number {
    const { delayMinMs, delayMaxMs } = this.#profile;
    const base = delayMinMs + this.#random.next() ** 3 * delayMaxMs;
    return this.#isCalm ? delayMinMs : base + this.extraDelayMs;
  }

  /** Returns the delay of each delivered copy of a message. Empty if the message is lost. */
  fate(from: bigint, to: bigint): readonly number[] {
    if (this.isCut(from, to)) return [];
    const { lossChance, duplicateChance, lateChance, lateMaxMs } = this.#profile;
    const random = this.#random;
    if (this.#isCalm) return [this.delayMs()];
    if (random.next() < lossChance) {
      this.lost++;
      return [];
    }
    const arrival = (): number => {
      if (random.next() >= lateChance) return this.delayMs();
      this.late++;
      return this.delayMs() + random.next() * lateMaxMs;
    };
    if (random.next() >= duplicateChance) return [arrival()];
    this.doubled++;
    return [arrival(), arrival()];
  }
}
