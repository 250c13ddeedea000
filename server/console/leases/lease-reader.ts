// Reads leases for pages that ask every few seconds. The cluster is asked for each lease by itself, so answers are kept for a
// moment and shared by all pages of one client, and only so many questions are under way at a time.
import { bytes, type Client, ClientError, formatLeaseId, type LeaseInfo } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import type { LeasedKey, LeaseView } from "../shared/leases.ts";
import { useOf } from "./key-use.ts";

const freshMs = 2_500;
const questionsMax = 16;
/** Of keys whose use is known. */
const usesMax = 5_000;
/** A use seldom changes, but it does: a leader proclaims something else. */
const useFreshMs = 15_000;
/** A value that says what its key is for is short. */
const valueBytesMax = 16 * 1024;

interface Answer<T> {
  readonly atMs: number;
  readonly value: Promise<T>;
}

interface FoundLease extends LeaseInfo {
  readonly mayReadKeys: boolean;
}

export class LeaseReader {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #underWay = 0;
  #ids: Answer<readonly bigint[]> | undefined;
  readonly #leases = new Map<bigint, Answer<FoundLease | undefined>>();
  readonly #uses = new Map<string, { readonly atMs: number; readonly use: LeasedKey }>();

  constructor(client: Client, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** In ascending order, so that pages stay as they are. */
  ids(): Promise<readonly bigint[]> {
    if (this.#ids === undefined || !this.#isFresh(this.#ids)) {
      this.#ids = this.#answer(async () => [...(await this.#client.lease.list())].sort((a, b) => (a < b ? -1 : 1)));
    }
    return this.#ids.value;
  }

  /** `undefined`: it is gone. */
  async read(id: bigint, keysMax: number): Promise<LeaseView | undefined> {
    const { atMs, value } = this.#lease(id);
    const found = await value;
    if (found === undefined) return undefined;
    const { mayReadKeys, remainingMs, grantedTtlMs: ttlMs, keys } = found;
    const ageMs = this.#clock.nowMs() - atMs;
    return {
      id: formatLeaseId(id),
      ttlMs,
      remainingMs: Math.max(0, Math.round(remainingMs - ageMs)),
      keyCount: mayReadKeys ? keys.length : undefined,
      keys: await Promise.all(keys.slice(0, keysMax).map((key) => this.#use(key, id))),
    };
  }

  /** Not as of a moment ago: people decide by its keys whether to revoke it. */
  readAnew(id: bigint, keysMax: number): Promise<LeaseView | undefined> {
    this.#leases.delete(id);
    return this.read(id, keysMax);
  }

  /** Forgets what is known of it, after it was changed. */
  forget(id: bigint): void {
    this.#leases.delete(id);
    this.#ids = undefined;
  }

  #lease(id: bigint): Answer<FoundLease | undefined> {
    const known = this.#leases.get(id);
    if (known !== undefined && this.#isFresh(known)) return known;
    for (const [other, answer] of this.#leases) {
      // They are in the order in which they were asked for.
      if (this.#isFresh(answer)) break;
      this.#leases.delete(other);
    }
    const answer = this.#answer(() => findLease(this.#client, id));
    this.#leases.delete(id);
    this.#leases.set(id, answer);
    return answer;
  }

  async #use(key: string, id: bigint): Promise<LeasedKey> {
    const place = `${id} ${key}`;
    const known = this.#uses.get(place);
    const atMs = this.#clock.nowMs();
    if (known !== undefined && atMs - known.atMs < useFreshMs) return known.use;
    const use = useOf(key, id, await this.#ask(() => readText(this.#client, key)));
    this.#uses.delete(place);
    const oldest = this.#uses.size >= usesMax ? this.#uses.keys().next().value : undefined;
    if (oldest !== undefined) this.#uses.delete(oldest);
    this.#uses.set(place, { atMs, use });
    return use;
  }

  #isFresh({ atMs }: Answer<unknown>): boolean {
    return this.#clock.nowMs() - atMs < freshMs;
  }

  #answer<T>(question: () => Promise<T>): Answer<T> {
    const value = this.#ask(question);
    // Whoever waits for it is told; perhaps nobody does any more.
    value.catch(() => undefined);
    return { atMs: this.#clock.nowMs(), value };
  }

  /** Waits for its turn. */
  async #ask<T>(question: () => Promise<T>): Promise<T> {
    if (this.#underWay >= questionsMax) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    else this.#underWay += 1;
    try {
      return await question();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#underWay -= 1;
      else next();
    }
  }
}

const isDenied = (error: unknown): boolean => error instanceof ClientError && error.code === "PERMISSION_DENIED";

/** Its time is told to everybody, its keys to those who may read them all. */
async function findLease(client: Client, id: bigint): Promise<FoundLease | undefined> {
  try {
    const found = await client.lease.timeToLive(id, { keys: true });
    return found && { ...found, mayReadKeys: true };
  } catch (error) {
    if (!isDenied(error)) throw error;
    const found = await client.lease.timeToLive(id);
    return found && { ...found, mayReadKeys: false };
  }
}

/** What a key holds, as far as it tells what the key is for. */
async function readText(client: Client, key: string): Promise<string> {
  const found = await client.kv.get(key, { codec: bytes });
  return found === undefined || found.value.length > valueBytesMax ? "" : new TextDecoder().decode(found.value);
}
