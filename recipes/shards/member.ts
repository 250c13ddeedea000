// The keys that one member writes under one session. Invariants:
// - Every write compares what the view showed, so a late or repeated request is harmless.
// - A claim also compares the member key. A view without that key therefore has every claim that will ever be applied.
// - The next writes are planned from a view that includes the previous ones.

import { isDeepStrictEqual } from "node:util";
import type { Timer } from "../../lib/time/clock.ts";
import { type Compare, compare, type Op, op, QuorateError, type Txn } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { isUnconfirmed } from "../errors.ts";
import { describeHolder, uniquePart } from "../ownership/contenders.ts";
import { type LocalLock, tryAcquireLocalLock } from "../ownership/session-keys.ts";
import { throwIfNoLease } from "../ownership/session-retry.ts";
import type { Session } from "../session/session.ts";
import { rankOf } from "./assignment.ts";
import { countKey, type Entry, endsEarly, hasNoOwners, maxWritesPerTxn, shardKey } from "./layout.ts";
import type { ProbationStatus } from "./probation.ts";
import type { ShardMap } from "./shard-map.ts";

/** What the member's keys should become. */
export interface Plan {
  readonly isLeaving: boolean;
  /** The fields of the member key. */
  readonly status: Pick<Entry, "stuck" | "isSending" | "isBlocked" | "isFailing"> & ProbationStatus;
  readonly claims: readonly string[];
  /** Owner keys that no task uses or will use. */
  readonly releases: readonly (readonly [id: string, token: bigint])[];
  /** The same, for shards that stay. The rewrite gives the next task a token, and fences the commits of the last. */
  readonly rewrites: readonly (readonly [id: string, token: bigint, failures: number])[];
}

type Write = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

export class Member implements Disposable {
  readonly session: Session;
  readonly id: string;
  readonly #map: ShardMap;
  readonly #count: string;
  readonly #address: string | undefined;
  readonly #key: string;
  /** Deletes a member key that a late request creates after the member has left. Nobody would claim its share. */
  readonly #guard: LocalLock;
  /** Set while a younger member has this address. */
  #sharedAddressTimer: Timer | undefined;
  #hasAnnouncedLeave = false;

  constructor(map: ShardMap, session: Session, count: string, address: string | undefined) {
    this.session = session;
    this.id = uniquePart(map.client, session.id);
    this.#map = map;
    this.#count = count;
    this.#address = address;
    this.#key = shardKey(map.name, "members", this.id);
    this.#guard = tryAcquireLocalLock(session, this.#key)!;
  }

  /** The member key, as the view shows it. */
  get entry(): Entry | undefined {
    return this.#map.keys.members.get(this.id);
  }

  /** Another member that takes a share and can run it, as the view shows it. */
  get substitute(): readonly [id: string, entry: Entry] | undefined {
    return [...this.#map.keys.members].find(
      ([id, { isBlocked, isFailing }]) => id !== this.id && !isBlocked && !isFailing,
    );
  }

  /**
   * Warns if a younger member has had this address for the TTL. Only the older member checks: to the younger one, a live
   * member looks like its own predecessor, whose lease a leader election can extend beyond the TTL.
   */
  checkAddress(isLeaving: boolean, warn: Warn): void {
    const { client, name, keys } = this.#map;
    const { address, createRevision = 0n } = this.entry ?? {};
    const isYoungerTwin = (other: Entry): boolean => other.address === address && other.createRevision > createRevision;
    if (isLeaving || address === undefined || !keys.members.values().some(isYoungerTwin)) {
      this.#sharedAddressTimer?.cancel();
      this.#sharedAddressTimer = undefined;
      return;
    }
    this.#sharedAddressTimer ??= client.clock.setTimer(this.session.ttlMs, () => {
      if (this.session.lost !== undefined) return;
      const text =
        `several members of ${name} have the same address, ${address}, so calls may not reach the owner of their shard. ` +
        "Give each member its own address; in a worker of node:cluster, call listen({ port: 0, exclusive: true })";
      warn(text, new QuorateError("CONFLICT", text));
    });
  }

  owns(owner: Entry): boolean {
    return owner.member === this.id && owner.leaseId === this.session.id;
  }

  /** Sends the next writes of `plan`, and waits for the view to show a change. Returns `false` if there are none. */
  async write(plan: Plan, signal: AbortSignal): Promise<boolean> {
    const { client, keys, changed } = this.#map;
    const writes = this.#nextWrites(plan);
    if (writes.length === 0) return false;
    const plannedRevision = keys.revision;
    if (plan.isLeaving) await this.#announceLeave(plan.status, signal);
    const batch = client.txn().then(...writes.map((write) => write.asOp()));
    const { responses, revision } = await batch.commit({ signal }).catch((error: unknown) => {
      if (isUnconfirmed(error) && this.entry === undefined) this.#guard.hasUnknownWrite = true;
      throwIfNoLease(this.session, error);
      throw error;
    });
    const hasWritten = responses.some(({ succeeded }) => succeeded);
    await changed.until(() => (hasWritten ? keys.revision >= revision : keys.revision !== plannedRevision), signal);
    return true;
  }

  [Symbol.dispose](): void {
    this.#sharedAddressTimer?.cancel();
    this.#guard.leave();
  }

  /** Tells the others that the end of a young member is no crash. It tries once, because a failure only delays a newcomer's share. */
  async #announceLeave(status: Plan["status"], signal: AbortSignal): Promise<void> {
    const { entry } = this;
    if (entry === undefined || !endsEarly(entry) || this.#hasAnnouncedLeave) return;
    this.#hasAnnouncedLeave = true;
    const write = this.#put(this.#key, entry.modRevision, { rank: entry.rank, ...status, isLeaving: true });
    await write.commit({ signal }).catch((error: unknown) => {
      throwIfNoLease(this.session, error);
      // A full store accepts the deletions that follow.
      if (!(error instanceof QuorateError && error.code === "NO_SPACE")) throw error;
    });
  }

  /** Deletes are sent alone, because a full store rejects a transaction that has a put. */
  #nextWrites({ isLeaving, status, claims, releases, rewrites }: Plan): readonly Write[] {
    const { client, name, keys } = this.#map;
    const { entry } = this;
    const remove = (key: string, revision: bigint): Write => client.txn().if(isAt(key, revision)).then(op.delete(key));
    const deletes = releases
      .slice(0, maxWritesPerTxn)
      .map(([id, token]) => remove(shardKey(name, "owners", id), token));
    const isMember = compare(this.#key).createRevision("==", entry?.createRevision ?? 0n);
    if (isLeaving && entry !== undefined) return [client.txn().if(isMember).then(op.delete(this.#key)), ...deletes];
    if (isLeaving || deletes.length > 0) return deletes;
    if (keys.count === undefined) return this.#storeCount();
    if (entry === undefined) return [this.#putStatus(status).if(compare(countKey(name)).value("==", this.#count))];
    if (!isDeepStrictEqual(entry, { ...entry, ...status })) return [this.#putStatus(status)];
    const ownerKey = (id: string): string => shardKey(name, "owners", id);
    if (claims.length > 0)
      return claims.slice(0, maxWritesPerTxn).map((id) => this.#put(ownerKey(id), 0n, {}).if(isMember));
    return rewrites
      .slice(0, maxWritesPerTxn)
      .map(([id, token, failures]) => this.#put(ownerKey(id), token, { failures }));
  }

  #storeCount(): readonly Write[] {
    const { client, name, keys } = this.#map;
    const write = client
      .txn()
      .if(compare(countKey(name)).missing())
      .then(op.put(countKey(name), this.#count));
    if (this.entry !== undefined) return [write.if(isAt(this.#key, this.entry.modRevision))];
    return keys.owners.size > 0 ? [] : [write.if(hasNoOwners(name))];
  }

  #putStatus(status: Plan["status"]): Write {
    const { name } = this.#map;
    const write = this.#put(this.#key, this.entry?.modRevision ?? 0n, { rank: rankOf(name, this.id), ...status });
    const substitute = status.isBlocked ? this.substitute : undefined;
    if (substitute === undefined) return write;
    // Two members must not stand aside for each other.
    const [id, { modRevision }] = substitute;
    return write.if(isAt(shardKey(name, "members", id), modRevision));
  }

  #put(key: string, revision: bigint, details: object): Write {
    const { client } = this.#map;
    const value = describeHolder(client, undefined, { member: this.id, address: this.#address, ...details });
    return client
      .txn()
      .if(isAt(key, revision))
      .then(op.put(key, value, { leaseId: this.session.id }));
  }
}

/** The mod revision of a missing key is 0. */
const isAt = (key: string, revision: bigint): Compare => compare(key).modRevision("==", revision);
