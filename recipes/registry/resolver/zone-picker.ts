// Picks an endpoint in two steps: a zone by its share of the calls, and then an endpoint there with the strategy.
import type { Random } from "../../../lib/random.ts";
import { type Hashed, rendezvous, seedOf } from "./hash-pool.ts";
import { sharesOf } from "./locality.ts";
import type { Candidate, Picker } from "./pick.ts";
import { magnitudeOf, type Pool, type Seat } from "./pool.ts";
import { type Party, skipTurns, takeTurn } from "./weighted-pool.ts";

export interface ZonedCandidate extends Candidate {
  /** Constant while in a picker. */
  readonly zone: string | undefined;
}

/** A sum of weights that come and go. Each magnitude has its own, or a huge weight would permanently round off the others. */
class Capacity {
  readonly #parts = new Map<number, { count: number; sum: number }>();

  count(weight: number, sign: 1 | -1): void {
    const magnitude = magnitudeOf(weight);
    const part = this.#parts.get(magnitude) ?? { count: 0, sum: 0 };
    if (part.count === 0) this.#parts.set(magnitude, part);
    part.count += sign;
    part.sum += sign * weight;
    if (part.count === 0) this.#parts.delete(magnitude);
  }

  get value(): number {
    let value = 0;
    for (const { sum } of this.#parts.values()) value += sum;
    return value;
  }
}

/** The candidates of one preferred zone, or all others. */
interface Group<C> extends Party, Hashed {
  readonly pool: Pool<C>;
  /** Of the members that have a zone. */
  readonly capacity: Capacity;
  size: number;
  /** The share of the calls. */
  weight: number;
}

const none: readonly never[] = [];

export class ZonePicker<C extends ZonedCandidate> {
  readonly #zones: readonly string[];
  readonly #random: Random;
  /** One for each preferred zone, and then one for the rest. */
  readonly #groups: readonly Group<C>[];
  readonly #seats = new Map<C, Seat<C>>();
  /** The number of candidates in each zone that has some. */
  readonly #zoneSizes = new Map<string, number>();
  #areSharesCurrent = false;
  #hasStarted = false;

  /** @param zones The preferred zones, without duplicates. */
  constructor(zones: readonly string[], createPool: Picker, random: Random) {
    this.#zones = zones;
    this.#random = random;
    this.#groups = [...zones, ""].map((key) => ({
      key,
      ...seedOf(key),
      pool: createPool<C>(),
      capacity: new Capacity(),
      size: 0,
      weight: 0,
      credit: 0,
    }));
  }

  /** Adds or removes a candidate, unless it already is as wanted. */
  set(candidate: C, isMember: boolean): void {
    const seat = this.#seats.get(candidate);
    if (isMember === (seat !== undefined)) return;
    const { pool } = this.#groupOf(candidate);
    if (seat === undefined) this.#seats.set(candidate, pool.add(candidate));
    else {
      pool.remove(seat);
      this.#seats.delete(candidate);
    }
    this.#count(candidate, isMember ? 1 : -1);
  }

  /** Whether the group with an index from {@link pickGroup} has a candidate. */
  hasGroup(index: number): boolean {
    return this.#groups[index]!.size > 0;
  }

  /**
   * Returns the index of the group that gets a call, as if the members in `excluded` had left. Another one must exist.
   *
   * @param affinity If set, it decides. Otherwise the groups take turns.
   */
  pickGroup(affinity: string | undefined, excluded: readonly C[]): number {
    if (this.#zones.length === 0) return 0;
    const groups = this.#groups;
    for (const candidate of excluded) this.#count(candidate, -1);
    if (!this.#areSharesCurrent) this.#updateShares();
    for (const candidate of excluded) this.#count(candidate, 1);
    const only = groups.findIndex(({ weight }) => weight === 1);
    if (only >= 0) return only;
    if (affinity !== undefined) return groups.indexOf(rendezvous(groups, affinity));
    if (!this.#hasStarted) skipTurns(this.#random, () => takeTurn(groups));
    this.#hasStarted = true;
    return groups.indexOf(takeTurn(groups));
  }

  /** Applies the strategy to the members of a group that are not in `excluded`. */
  pick(index: number, affinity: string | undefined, excluded: readonly C[]): C {
    const group = this.#groups[index]!;
    const seats =
      excluded.length === 0
        ? none
        : excluded.filter((each) => this.#groupOf(each) === group).map((each) => this.#seats.get(each)!);
    return group.pool.pick(affinity, seats).candidate;
  }

  #groupOf({ zone }: C): Group<C> {
    // The index -1 is that of the rest.
    return this.#groups.at(zone === undefined ? -1 : this.#zones.indexOf(zone))!;
  }

  #count(candidate: C, sign: 1 | -1): void {
    const { zone, weight } = candidate;
    const group = this.#groupOf(candidate);
    group.size += sign;
    this.#areSharesCurrent = false;
    if (zone === undefined || this.#zones.length === 0) return;
    group.capacity.count(weight, sign);
    const size = (this.#zoneSizes.get(zone) ?? 0) + sign;
    if (size === 0) this.#zoneSizes.delete(zone);
    else this.#zoneSizes.set(zone, size);
  }

  #updateShares(): void {
    const capacities = this.#groups.map(({ capacity }) => capacity.value);
    const total = capacities.reduce((sum, capacity) => sum + capacity);
    const shares = sharesOf(capacities.slice(0, -1), total, this.#zoneSizes.size);
    this.#groups.forEach((group, index) => {
      group.weight = shares[index]!;
    });
    this.#areSharesCurrent = true;
  }
}
