// The replicated member list, which is the source of truth for cluster membership.
import type { Backend } from "../../storage/backend.ts";
import { checkKeyRow, decodeCheckedRow, encodeCheckedRow, encodeKeyRow } from "../checked-row.ts";
import { decodeMember, encodeMember, type Member } from "./member-codec.ts";

export class MemberTable {
  readonly #backend: Backend;
  readonly #members = new Map<bigint, Member>();
  readonly #removed = new Set<bigint>();

  constructor(backend: Backend) {
    this.#backend = backend;
    this.reload();
  }

  /** Loads the members from the tables. Called at startup and after a snapshot is installed. */
  reload(): void {
    this.#members.clear();
    this.#removed.clear();
    for (const { key, value } of this.#backend.scan("removedMembers", "", undefined)) {
      checkKeyRow("removedMembers", key, value);
      this.#removed.add(idOfKey(key));
    }
    for (const { key, value } of this.#backend.scan("members", "", undefined)) {
      const member = decodeMember(decodeCheckedRow("members", key, value));
      this.#members.set(member.id, member);
    }
  }

  get(id: bigint): Member | undefined {
    return this.#members.get(id);
  }

  /** Returns the data directory ID that a member has published, or 0n. */
  directoryOf(id: bigint): bigint {
    return this.#members.get(id)?.directoryId ?? 0n;
  }

  /** All members, ordered by id. */
  list(): readonly Member[] {
    return [...this.#members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  wasRemoved(id: bigint): boolean {
    return this.#removed.has(id);
  }

  /** Returns the IDs of removed members, which can never be reused. */
  removedIds(): readonly bigint[] {
    return [...this.#removed];
  }

  /** Permanently removes an existing member. */
  remove(id: bigint): void {
    this.#members.delete(id);
    this.#removed.add(id);
    const key = memberKeyOf(id);
    this.#backend.remove("members", key);
    this.#backend.set("removedMembers", key, encodeKeyRow(key));
  }

  set(member: Member): void {
    this.#members.set(member.id, member);
    const key = memberKeyOf(member.id);
    this.#backend.set("members", key, encodeCheckedRow(key, encodeMember(member)));
  }
}

export function memberKeyOf(id: bigint): string {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(id);
  return bytes.toString("latin1");
}

export function idOfKey(key: string): bigint {
  return Buffer.from(key, "latin1").readBigUInt64BE();
}
