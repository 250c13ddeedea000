// Skips the slots of a pause during one term of a schedule's leader. The pause may have ended while there was no leader, or
// while it was busy, so `JobHandle.resume` leaves a key behind. No slot starts while that key or the pause exists.

import { type Client, compare, op } from "../../sdk/index.ts";
import type { Leadership } from "../election/election.ts";
import { decodeOrder } from "../internal/order.ts";
import { readTxn, WaitDeadline } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import type { JobControls } from "./job-controls.ts";
import { decodePeriod, pauseKey, resumedKey } from "./job-records.ts";
import { positionOf } from "./schedule-record.ts";
import type { ScheduleStore } from "./schedule-store.ts";
import type { SlotCursor } from "./slot-cursor.ts";

export class PausedSlots {
  readonly #client: Client;
  readonly #leadership: Leadership;
  readonly #store: ScheduleStore;
  readonly #slots: SlotCursor;
  readonly #controls: JobControls;
  #readRevision = 0n;

  constructor(client: Client, leadership: Leadership, store: ScheduleStore, slots: SlotCursor, controls: JobControls) {
    this.#client = client;
    this.#leadership = leadership;
    this.#store = store;
    this.#slots = slots;
    this.#controls = controls;
  }

  /** Whether the watch shows a pause, or the end of one that {@link apply} has not seen. */
  get isOutdated(): boolean {
    return this.#controls.isPaused || this.#controls.resumedRevision > this.#readRevision;
  }

  /** Reads the pause, because the watch may lag, and skips its slots up to now. Returns whether it still lasts. */
  async apply(): Promise<boolean> {
    const { name, signal } = this.#leadership;
    // A pause that the read finds has lasted at least until the read was sent.
    const now = new Date(this.#client.clock.wallMs());
    using deadline = new WaitDeadline(this.#client, name, { signal });
    const { responses, revision } = await readTxn(this.#client, deadline, [
      op.get(pauseKey(name), { codec: lenientText }),
      op.get(resumedKey(name), { codec: lenientText }),
    ]);
    const [pause, resumed] = responses;
    this.#readRevision = revision;
    const period = resumed && decodePeriod(resumed.value);
    if (period !== undefined) this.#slots.skipPause(period);
    if (pause !== undefined) this.#slots.skipPause({ pausedAt: decodeOrder(pause.value).at, resumedAt: now });
    if (resumed !== undefined) await this.#consume(resumed.key, resumed.modRevision);
    return pause !== undefined;
  }

  /**
   * Deletes the key with the write that stores the position, so that a time in the future skips slots only once. If another
   * pause has ended meanwhile, nothing is written, and its key keeps slots from starting.
   */
  async #consume(key: string, modRevision: bigint): Promise<void> {
    const { record } = this.#store;
    const { position } = this.#slots;
    await this.#store.write({
      record: position > positionOf(record) ? { ...record, since: position } : record,
      conditions: [compare(key).modRevision("==", modRevision)],
      ops: [op.delete(key)],
    });
  }
}
