// The active alarms, by member and type. They are persisted across restarts.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Backend } from "../../storage/backend.ts";
import { checkKeyRow, encodeKeyRow } from "../checked-row.ts";
import type { Alarm, AlarmType } from "../command.ts";
import { idOfKey, memberKeyOf } from "./member-table.ts";

const typeBytes: { readonly [T in AlarmType]: string } = { "no-space": "\x01", corrupt: "\x02" };

export class AlarmTable {
  readonly #backend: Backend;
  readonly #alarms = new Map<ByteString, Alarm>();

  constructor(backend: Backend) {
    this.#backend = backend;
    this.reload();
  }

  /** Loads the alarms from the table. Called at startup and after a snapshot is installed. */
  reload(): void {
    this.#alarms.clear();
    for (const { key, value } of this.#backend.scan("alarms", "", undefined)) {
      checkKeyRow("alarms", key, value);
      const memberId = idOfKey(key);
      this.#alarms.set(key, { memberId, type: key.slice(8) === typeBytes["no-space"] ? "no-space" : "corrupt" });
    }
  }

  /** Returns all alarms, ordered by member ID. */
  list(): readonly Alarm[] {
    return [...this.#alarms.entries()].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, alarm]) => alarm);
  }

  has(alarm: Alarm): boolean {
    return this.#alarms.has(keyOf(alarm));
  }

  /** Whether any member has an active alarm of this type. */
  isRaised(type: AlarmType): boolean {
    for (const alarm of this.#alarms.values()) if (alarm.type === type) return true;
    return false;
  }

  raise(alarm: Alarm): void {
    const key = keyOf(alarm);
    this.#alarms.set(key, alarm);
    this.#backend.set("alarms", key, encodeKeyRow(key));
  }

  /** Disarms an alarm. Returns whether it was active. */
  clear(alarm: Alarm): boolean {
    const key = keyOf(alarm);
    if (!this.#alarms.delete(key)) return false;
    this.#backend.remove("alarms", key);
    return true;
  }
}

function keyOf(alarm: Alarm): ByteString {
  return memberKeyOf(alarm.memberId) + typeBytes[alarm.type];
}
