// Weighted round robin in constant time. Weights of one magnitude share a ring, whose members are visited in turn. The
// rings are visited as if all their members had the ring's largest weight, and a lighter member skips some of its turns,
// but fewer than half. A pick thus costs one step for each magnitude, however many candidates and weights there are.

import type { Random } from "../../../lib/random.ts";
import { magnitudeOf, type PickCandidate, type Pool, removeUnordered, type Seat } from "./pool.ts";

/** The first pick by weight is accurate to one part in this many. */
const maxSkippedTurns = 1000;

/** One of a few parties that take turns. */
export interface Party {
  /** 0 for one that gets no turn. */
  readonly weight: number;
  credit: number;
}

/** Smooth weighted round robin: each credit grows by its share, and the highest wins and pays for the turn. */
export function takeTurn<P extends Party>(parties: readonly P[]): P {
  let total = 0;
  for (const { weight } of parties) total += weight;
  let best: P | undefined;
  for (const party of parties) {
    if (party.weight === 0) continue;
    party.credit += party.weight / total;
    // Rounding errors must not break a tie, or the cycle would not repeat exactly.
    if (best === undefined || party.credit > best.credit + 1e-9) best = party;
  }
  best!.credit -= 1;
  return best!;
}

/** A cycle begins with the heaviest party, which would get all calls of short-lived clients. */
export function skipTurns(random: Random, take: () => unknown): void {
  for (let left = Math.floor(random.next() * maxSkippedTurns); left > 0; left--) take();
}

export class Turn<C> implements Seat<C> {
  readonly candidate: C;
  readonly weight: number;
  readonly ring: Ring<C>;
  /** Grows with each visit. The member is picked when it reaches 1. */
  credit: number;
  index = 0;
  previous: Turn<C> = this;
  next: Turn<C> = this;
  isExcluded = false;

  constructor(candidate: C, weight: number, ring: Ring<C>, credit: number) {
    this.candidate = candidate;
    this.weight = weight;
    this.ring = ring;
    this.credit = credit;
  }
}

class Ring<C> implements Party {
  readonly magnitude: number;
  /** For random access. The order of the turns is that of the links. */
  readonly members: Turn<C>[] = [];
  /** At least the weight of each member. It follows a removal within one round. */
  unit = 0;
  credit = 0;
  excludedCount = 0;
  #head: Turn<C> | undefined;
  /** The visits until `unit` is measured again; 0 while it is exact. */
  #staleVisits = 0;

  constructor(magnitude: number) {
    this.magnitude = magnitude;
  }

  get weight(): number {
    return (this.members.length - this.excludedCount) * this.unit;
  }

  /**
   * Inserts at a random position. Clients then do not all pick the same instance, and one that often leaves and
   * returns keeps its share.
   */
  add(turn: Turn<C>, random: Random): void {
    const { members } = this;
    const position = Math.floor(random.next() * (members.length + 1));
    turn.previous = members[position] ?? this.#head?.previous ?? turn;
    turn.next = turn.previous.next;
    turn.previous.next = turn;
    turn.next.previous = turn;
    if (position === members.length) this.#head = turn;
    this.unit = members.length === 0 ? turn.weight : Math.max(this.unit, turn.weight);
    turn.index = members.push(turn) - 1;
  }

  remove(turn: Turn<C>): void {
    removeUnordered(this.members, turn);
    turn.previous.next = turn.next;
    turn.next.previous = turn.previous;
    if (this.#head === turn) this.#head = turn.next === turn ? undefined : turn.next;
    if (turn.weight === this.unit) this.#staleVisits ||= this.members.length;
  }

  /** Returns the next member, or `undefined` if it skips this turn. */
  visit(): Turn<C> | undefined {
    const turn = this.#head!;
    this.#head = turn.next;
    turn.credit += turn.weight / this.unit;
    if (this.#staleVisits > 0 && --this.#staleVisits === 0)
      this.unit = this.members.reduce((max, { weight }) => Math.max(max, weight), 0);
    if (turn.credit < 1) return undefined;
    turn.credit -= 1;
    return turn;
  }
}

/** Picks in turn, in proportion to the weights: 5, 1, 1 give `a b a a a c a` rather than `a a a a a b c`. */
export class WeightedPool<C extends PickCandidate> implements Pool<C> {
  protected readonly random: Random;
  protected size = 0;
  #rings: Ring<C>[] = [];
  #hasStarted = false;

  constructor(random: Random) {
    this.random = random;
  }

  add(candidate: C, weight: number = candidate.weight): Turn<C> {
    const magnitude = magnitudeOf(weight);
    let ring = this.#rings.find((each) => each.magnitude === magnitude);
    if (ring === undefined) {
      ring = new Ring(magnitude);
      // Until here an empty ring keeps its credit, so that a canary gains no turns by leaving and returning.
      this.#rings = [...this.#rings.filter(({ members }) => members.length > 0), ring];
    }
    const turn = new Turn(candidate, weight, ring, this.random.next());
    ring.add(turn, this.random);
    this.size += 1;
    return turn;
  }

  remove(turn: Turn<C>): void {
    turn.ring.remove(turn);
    this.size -= 1;
  }

  /** A retry takes no turn. Otherwise the failing one of two instances would get every first attempt. */
  pick(_affinity: string | undefined, excluded: readonly Turn<C>[]): Turn<C> {
    if (excluded.length > 0) return this.draw(excluded);
    if (!this.#hasStarted) {
      this.#hasStarted = true;
      const { members, unit } = this.#rings[0]!;
      const isEven = this.#rings.length === 1 && members.every(({ weight }) => weight === unit);
      if (!isEven) skipTurns(this.random, () => this.#next());
    }
    return this.#next();
  }

  #next(): Turn<C> {
    for (;;) {
      const turn = takeTurn(this.#rings).visit();
      if (turn !== undefined) return turn;
    }
  }

  /** Picks at random, in proportion to the weights. */
  protected draw(excluded: readonly Turn<C>[]): Turn<C> {
    setExcluded(excluded, true);
    let turn: Turn<C>;
    do {
      const { members } = this.#drawRing();
      do turn = members[Math.floor(this.random.next() * members.length)]!;
      while (turn.isExcluded);
    } while (turn.weight < turn.ring.unit && this.random.next() * turn.ring.unit >= turn.weight);
    setExcluded(excluded, false);
    return turn;
  }

  #drawRing(): Ring<C> {
    let rest = this.random.next() * this.#rings.reduce((sum, { weight }) => sum + weight, 0);
    let drawn: Ring<C> | undefined;
    for (const ring of this.#rings) {
      if (ring.weight === 0) continue;
      drawn = ring;
      rest -= ring.weight;
      if (rest < 0) break;
    }
    return drawn!;
  }
}

function setExcluded<C>(turns: readonly Turn<C>[], isExcluded: boolean): void {
  for (const turn of turns) {
    turn.isExcluded = isExcluded;
    turn.ring.excludedCount += isExcluded ? 1 : -1;
  }
}
