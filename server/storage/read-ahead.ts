// Lets another thread look up the rows that a large read needs next. A lookup of a random row mostly waits for memory
// or the disk, and takes longer than everything else that a read does with the row.
//
// This is only a hint. The reader never waits: it looks up a row itself if the thread has not delivered it.
//
// The threads share a few slots, which requests use in turn. A slot belongs to the request whose ticket is in its head.
// The thread may still be writing rows of an earlier request, but it handles requests in order and marks each row with
// its ticket. A row is therefore stable if both tickets match, until the reader makes its next request.
import type { ByteString } from "../lib/byte-string.ts";
import { crc32, crc32OfByteString } from "../lib/crc32.ts";
import { putSharedRange } from "../lib/wire-put.ts";
import type { RowAhead, RowSpan, RowsAhead } from "./backend.ts";
import type { TableName } from "./tables.ts";

const slotCount = 4;
const slotBytes = 512 * 1024;
export const readAheadBytes = slotCount * slotBytes;
const maxSlotRows = 512;
/** Requests are dropped while this many are unfinished, for example during a commit. */
const maxPendingRequests = 2 * slotCount;
/** When the reader overtakes the thread, the thread resumes this many rows further on. */
const leadRows = 8;

// A slot starts with 32-bit fields: a head, and an entry for each row. The values follow.
const headFields = { ticket: 0, firstWanted: 1, count: 16 } as const;
const rowFields = { ticket: 0, at: 1, length: 2, checksum: 3, count: 4 } as const;
const valuesAt = 4 * (headFields.count + maxSlotRows * rowFields.count);
/** The field after the last slot counts unfinished requests. */
const pendingField = readAheadBytes / 4;
/** Tickets are positive and wrap around. */
const maxTicket = 2 ** 30;

export interface ReadAheadRequest {
  readonly kind: "read-ahead";
  readonly ticket: number;
  readonly table: TableName;
  /** The keys, concatenated, because one string is much cheaper to send than an array. */
  readonly keys: ByteString;
  readonly keyBytes: number;
}

const headOf = (ticket: number): number => ((ticket % slotCount) * slotBytes) / 4;
const entryOf = (head: number, index: number): number => head + headFields.count + index * rowFields.count;

/** One side's view of the shared slots. */
export class ReadAhead {
  readonly memory: SharedArrayBuffer;
  readonly #fields: Int32Array;
  readonly #bytes: Buffer;
  #lastTicket = 0;

  /** @param memory That of the reader's side, to create the thread's side. Untouched pages of it take no memory. */
  constructor(memory = new SharedArrayBuffer(4 * (pendingField + 1))) {
    this.memory = memory;
    this.#fields = new Int32Array(memory);
    this.#bytes = Buffer.from(memory);
  }

  /** The reader's side of {@link TableStore.readAhead}. `send` must pass the request on to {@link serve}. */
  request(
    table: TableName,
    keys: readonly ByteString[],
    send: (request: ReadAheadRequest) => void,
  ): RowsAhead | undefined {
    const fields = this.#fields;
    if (Atomics.load(fields, pendingField) >= maxPendingRequests) return undefined;
    Atomics.add(fields, pendingField, 1);
    const ticket = (this.#lastTicket % maxTicket) + 1;
    const head = headOf(ticket);
    this.#lastTicket = ticket;
    Atomics.store(fields, head + headFields.ticket, ticket);
    Atomics.store(fields, head + headFields.firstWanted, 0);
    // An entry that has been unused since the tickets wrapped around could match again.
    if (ticket <= slotCount) fields.fill(0, entryOf(head, 0), entryOf(head, maxSlotRows));
    send({ kind: "read-ahead", ticket, table, keys: keys.join(""), keyBytes: keys[0]?.length ?? 1 });
    return { take: (index) => this.#take(ticket, index) };
  }

  #take(ticket: number, index: number): RowAhead | undefined {
    const fields = this.#fields;
    const head = headOf(ticket);
    if (index >= maxSlotRows || fields[head + headFields.ticket] !== ticket) return undefined;
    const entry = entryOf(head, index);
    if (Atomics.load(fields, entry + rowFields.ticket) !== ticket) {
      Atomics.store(fields, head + headFields.firstWanted, index + leadRows);
      return undefined;
    }
    return {
      bytes: this.#bytes,
      at: fields[entry + rowFields.at] as number,
      length: fields[entry + rowFields.length] as number,
      checksum: (fields[entry + rowFields.checksum] as number) >>> 0,
    };
  }

  /**
   * The thread's side: delivers the rows that are still wanted, until the slot is full.
   * @param locate May throw, which ends the request. The reader then gets the error from its own lookup.
   */
  serve(request: ReadAheadRequest, locate: (table: TableName, key: ByteString) => RowSpan | undefined): void {
    try {
      this.#fill(request, locate);
    } catch {
      // See `locate`.
    } finally {
      Atomics.sub(this.#fields, pendingField, 1);
    }
  }

  #fill(
    { ticket, table, keys, keyBytes }: ReadAheadRequest,
    locate: (table: TableName, key: ByteString) => RowSpan | undefined,
  ): void {
    const fields = this.#fields;
    const head = headOf(ticket);
    const count = Math.min(keys.length / keyBytes, maxSlotRows);
    let at = 4 * head + valuesAt;
    for (let index = 0; Atomics.load(fields, head + headFields.ticket) === ticket; index++) {
      index = Math.max(index, Atomics.load(fields, head + headFields.firstWanted));
      if (index >= count) return;
      const key = keys.slice(index * keyBytes, (index + 1) * keyBytes);
      const row = locate(table, key);
      if (row === undefined) continue;
      const end = row.at + row.length;
      if (at + row.length > 4 * head + slotBytes) return;
      const entry = entryOf(head, index);
      fields[entry + rowFields.at] = at;
      fields[entry + rowFields.length] = row.length;
      fields[entry + rowFields.checksum] = crc32(row.bytes, row.at, end, crc32OfByteString(key));
      at = putSharedRange(this.#bytes, at, row.bytes, row.at, end);
      Atomics.store(fields, entry + rowFields.ticket, ticket);
    }
  }
}
