// A timer wheel for call deadlines. Almost all deadlines are removed before they expire, so adding and removing are
// O(1) linked-list operations, and a single timer serves all of them. A deadline fires up to one slot late, never
// early.
import type { Clock, Timer } from "../../lib/clock.ts";

export interface DeadlineOwner {
  onDeadline(): void;
}

/** A node in a slot's circular list. Also used as the list's sentinel. */
export class Deadline {
  owner: DeadlineOwner | undefined = undefined;
  previous: Deadline = this;
  next: Deadline = this;
  /** Expiry time on the wheel's clock. */
  atMs = 0;
}

const slotMs = 16;
/** Maximum number of slots between scans. Scans remove empty slots, and the bound keeps the timer delay in range. */
const slotsPerScan = 64;

export class DeadlineWheel {
  readonly #clock: Clock;
  /** List sentinels by slot number, which is the expiry time divided by `slotMs`. */
  readonly #slots = new Map<number, Deadline>();
  #timer: Timer | undefined;
  #timerSlot = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `owner.onDeadline` after `delayMs`, unless the returned deadline is removed first. */
  add(delayMs: number, owner: DeadlineOwner): Deadline {
    const atMs = this.#clock.nowMs() + delayMs;
    const slot = Math.ceil(atMs / slotMs);
    let head = this.#slots.get(slot);
    if (head === undefined) {
      head = new Deadline();
      this.#slots.set(slot, head);
      if (slot < this.#timerSlot) this.#arm(slot);
    }
    const deadline = new Deadline();
    deadline.owner = owner;
    deadline.atMs = atMs;
    deadline.previous = head.previous;
    deadline.next = head;
    head.previous.next = deadline;
    head.previous = deadline;
    return deadline;
  }

  /** Cancels a deadline. Does nothing if it has already fired or been removed. */
  remove(deadline: Deadline): void {
    if (deadline.owner === undefined) return;
    deadline.owner = undefined;
    deadline.previous.next = deadline.next;
    deadline.next.previous = deadline.previous;
    // A removed node in the old generation would otherwise keep all its successors alive.
    deadline.previous = deadline;
    deadline.next = deadline;
    // An empty slot is kept until the next scan, because it is likely to be reused.
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#slots.clear();
  }

  #arm(slot: number): void {
    const nowMs = this.#clock.nowMs();
    this.#timer?.cancel();
    this.#timerSlot = Math.min(slot, Math.ceil(nowMs / slotMs) + slotsPerScan);
    this.#timer = this.#clock.setTimer(Math.max(0, this.#timerSlot * slotMs - nowMs), () => this.#fire());
  }

  #fire(): void {
    const nowSlot = Math.floor(this.#clock.nowMs() / slotMs);
    this.#timerSlot = Number.POSITIVE_INFINITY;
    let nextSlot = Number.POSITIVE_INFINITY;
    const due: Deadline[] = [];
    for (const [slot, head] of this.#slots) {
      if (head.next === head) this.#slots.delete(slot);
      else if (slot <= nowSlot) {
        this.#slots.delete(slot);
        due.push(head);
      } else nextSlot = Math.min(nextSlot, slot);
    }
    if (nextSlot !== Number.POSITIVE_INFINITY) this.#arm(nextSlot);
    for (const head of due) {
      while (head.next !== head) {
        const deadline = head.next;
        const owner = deadline.owner;
        this.remove(deadline);
        owner?.onDeadline();
      }
    }
  }
}
