// Counts the requests of each client, identified by user and IP address, for `quorate top` and the NOSPACE log entry.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { addressOf, type ConnectionInfo } from "../../transport/call-context.ts";

export class Counts {
  requests = 0;
  writes = 0;
  writeBytes = 0;
  rateLimited = 0;
}

export class ClientRecord {
  /** Empty while auth is disabled. */
  readonly user: ByteString;
  readonly address: string;
  /** The counts of the current period and of the one before it. */
  current = new Counts();
  previous = new Counts();
  /** Since the record was created. */
  totalWriteBytes = 0;
  /** The most recent key that the client put, which shows the operator where it writes. */
  lastKey: ByteString = "";
  isEvicted = false;

  constructor(user: ByteString, address: string) {
    this.user = user;
    this.address = address;
  }

  recent(count: keyof Counts): number {
    return this.current[count] + this.previous[count];
  }
}

const maxClients = 2000;
const periodMs = 30_000;

export class ClientTable {
  readonly #records = new Map<string, ClientRecord>();
  /** The last record that each connection used. Saves building the map key for every request. */
  readonly #byConnection = new WeakMap<ConnectionInfo, ClientRecord>();
  #previousStartMs: number;
  #currentStartMs: number;

  constructor(nowMs: number) {
    this.#previousStartMs = nowMs;
    this.#currentStartMs = nowMs;
  }

  recordOf(user: ByteString, connection: ConnectionInfo): ClientRecord {
    const cached = this.#byConnection.get(connection);
    if (cached !== undefined && cached.user === user && !cached.isEvicted) return cached;
    const address = addressOf(connection.peer);
    const id = `${address} ${user}`;
    let record = this.#records.get(id);
    if (record === undefined) {
      if (this.#records.size >= maxClients) this.#evict();
      record = new ClientRecord(user, address);
      this.#records.set(id, record);
    }
    this.#byConnection.set(connection, record);
    return record;
  }

  /** Keeps the busiest quarter and the quarter that has written the most. */
  #evict(): void {
    const busiest = this.list().sort((a, b) => b.recent("requests") - a.recent("requests"));
    const kept = new Set([...busiest.slice(0, maxClients / 4), ...this.heaviestWriters(maxClients / 4)]);
    for (const [id, record] of this.#records) {
      record.isEvicted = !kept.has(record);
      if (record.isEvicted) this.#records.delete(id);
    }
  }

  /** Starts a new period if the current one is over. Call this every few seconds. */
  rotate(nowMs: number): void {
    if (nowMs - this.#currentStartMs < periodMs) return;
    this.#previousStartMs = this.#currentStartMs;
    this.#currentStartMs = nowMs;
    for (const record of this.#records.values()) {
      record.previous = record.current;
      record.current = new Counts();
    }
  }

  /** Returns the time that {@link ClientRecord.recent} covers: 30 to 60 seconds, or less after a start. */
  windowMs(nowMs: number): number {
    return nowMs - this.#previousStartMs;
  }

  list(): ClientRecord[] {
    return [...this.#records.values()];
  }

  heaviestWriters(count: number): ClientRecord[] {
    const writers = this.list().filter(({ totalWriteBytes }) => totalWriteBytes > 0);
    return writers.sort((a, b) => b.totalWriteBytes - a.totalWriteBytes).slice(0, count);
  }
}
