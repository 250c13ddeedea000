// The simulated peer network: latency, bandwidth, loss, duplication, reordering and partitions. It does not inspect
// messages.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { FaultProfile } from "./fault-profile.ts";
import type { Scheduler } from "./scheduler.ts";

/** The properties of every link. */
export interface LinkShape {
  readonly roundTripMs: number;
  /** For each connection. */
  readonly bytesPerMs: number;
}

/** A message's use of a link. Each direction has a connection for bulk messages and one for the others. */
export interface Load {
  readonly isBulk: boolean;
  readonly sizeBytes: number;
}

export class Network {
  readonly #scheduler: Scheduler;
  readonly #random: SeededRandom;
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
  #shape: LinkShape | undefined;
  /** When each connection of a shaped link will have sent what is queued. */
  readonly #freeMs = new Map<string, number>();
  lost = 0;
  doubled = 0;
  late = 0;

  constructor(scheduler: Scheduler, random: SeededRandom, profile: FaultProfile["network"]) {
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

  /** Makes the links of a calm network slow or narrow, or with undefined, fast again. */
  shape(shape: LinkShape | undefined): void {
    this.#shape = shape;
  }

  /** Queues a message on its connection, and returns how long it takes to leave. */
  transmitMs(from: bigint, to: bigint, loadOf: () => Load): number {
    if (this.#shape === undefined) return 0;
    const { isBulk, sizeBytes } = loadOf();
    const { nowMs } = this.#scheduler;
    const connection = `${from}>${to} ${isBulk}`;
    const sendMs = sizeBytes / this.#shape.bytesPerMs;
    const freeMs = Math.max(nowMs, this.#freeMs.get(connection) ?? 0) + sendMs;
    this.#freeMs.set(connection, freeMs);
    return freeMs - nowMs;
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
    return this.#isCalm ? delayMinMs + (this.#shape?.roundTripMs ?? 0) / 2 : base + this.extraDelayMs;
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
