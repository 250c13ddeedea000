// The stored state of a schedule during one term of its leader, who is its only writer.

import { type CallOptions, type Client, type Compare, compare, type Op, op } from "../../sdk/index.ts";
import type { Leadership } from "../election/election.ts";
import { readFromCluster, retry, WaitDeadline } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import { decodeHistory, historyKey, type JobHistory } from "./job-records.ts";
import { decodeRecord, encodeRecord, type ScheduleRecord } from "./schedule-record.ts";

export interface ScheduleChange {
  readonly record?: ScheduleRecord;
  readonly history?: JobHistory;
  /** Without any, the write always succeeds. */
  readonly conditions?: readonly Compare[];
  /** Committed with the write. */
  readonly ops?: readonly Op<unknown>[];
}

export interface StoredSchedule {
  readonly record: ScheduleRecord;
  readonly history: JobHistory | undefined;
  /** The mod revision of the record. */
  readonly revision: bigint;
}

const readKeys = (name: string) =>
  [op.get(name, { codec: lenientText }), op.get(historyKey(name), { codec: lenientText })] as const;

export function readSchedule(client: Client, name: string, options: CallOptions): Promise<StoredSchedule> {
  return readFromCluster(client, `the last run of ${name}`, options, async (signal) => {
    const [record, history] = (
      await client
        .txn()
        .then(...readKeys(name))
        .commit({ signal })
    ).responses;
    return {
      record: decodeRecord(record?.value),
      history: decodeHistory(history?.value),
      revision: record?.modRevision ?? 0n,
    };
  });
}

export class ScheduleStore {
  record: ScheduleRecord;
  history: JobHistory;
  readonly #client: Client;
  readonly #leadership: Leadership;
  #revision: bigint;

  constructor(client: Client, leadership: Leadership, stored: StoredSchedule & { readonly history: JobHistory }) {
    this.#client = client;
    this.#leadership = leadership;
    this.record = stored.record;
    this.history = stored.history;
    this.#revision = stored.revision;
  }

  /**
   * Stores a change, guarded by the leadership. Returns `false` if a condition does not hold.
   *
   * Every write puts the record and compares its revision. Otherwise an attempt that arrives late would restore an
   * earlier run, and the next leader would repeat the slots since then.
   */
  async write({ record = this.record, history, conditions = [], ops = [] }: ScheduleChange): Promise<boolean> {
    const { name, signal } = this.#leadership;
    using deadline = new WaitDeadline(this.#client, name, { signal });
    const recordValue = encodeRecord(record);
    const historyValue = history && JSON.stringify(history);
    const puts = [
      op.put(name, recordValue),
      ...(historyValue === undefined ? [] : [op.put(historyKey(name), historyValue)]),
    ];
    const write = this.#client
      .txn()
      .then(...puts, ...ops)
      .else(...readKeys(name));
    for (let isWritten = false; !isWritten;) {
      const expected = this.#revision;
      const txn = write.if(compare(name).modRevision("==", expected), ...conditions);
      const result = await retry(deadline, (signal) => this.#leadership.commit(txn, { signal }));
      if (result.succeeded) {
        this.#revision = result.revision;
        break;
      }
      const [stored, storedHistory] = result.responses;
      this.#revision = stored?.modRevision ?? 0n;
      if (this.#revision === expected) return false;
      // An attempt whose response was lost may have been applied, and its condition may have changed since.
      isWritten =
        stored?.value === recordValue && (historyValue === undefined || storedHistory?.value === historyValue);
    }
    this.record = record;
    this.history = history ?? this.history;
    return true;
  }
}
