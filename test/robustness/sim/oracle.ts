// The ground truth of a run: every applied entry, every revision with its changes, and every lease expiry. It observes
// all members and reports a violation as soon as two differ in an entry or its effect.

import { crc32 } from "../../../lib/bytes/crc32.ts";
import type { Event } from "../../../server/core/state/mvcc/events.ts";
import type { StateMachine } from "../../../server/core/state/state-machine.ts";
import type { KeyValue, RevisionChanges } from "../linearizability/operation.ts";
import type { WatchTruth } from "../linearizability/watch-check.ts";
import { AuthModel } from "./auth-model.ts";
import { type Applied, observeApplies } from "./observe-applies.ts";
import { toKeyValue } from "./requests.ts";

interface AppliedEntry {
  readonly digest: string;
  /** The member that applied the entry first. */
  readonly by: string;
}

export interface LeaseEnd {
  readonly at: number;
  readonly kind: "expired" | "revoked";
}

export class Oracle implements WatchTruth {
  readonly changes = new Map<number, RevisionChanges>();
  /** By revision, when the first member applied it. */
  readonly appliedAtMs = new Map<number, number>();
  readonly compactions: { readonly revision: number; readonly time: number }[] = [];
  readonly leaseEnds = new Map<bigint, LeaseEnd>();
  /** The store revision after each lease expiry, by lease ID. */
  readonly expiries = new Map<bigint, number>();
  readonly #nowMs: () => number;
  readonly #entries = new Map<number, AppliedEntry>();
  readonly #digestOfRevision = new Map<number, number>();
  /** Versions of each key, oldest first. */
  readonly #versions = new Map<string, { readonly revision: number; readonly keyValue: KeyValue | undefined }[]>();
  readonly #onViolation: (what: string) => void;
  readonly #onRefusedWriter: () => void;
  readonly #accounts = new AuthModel();
  /** The highest index applied by any member. */
  appliedIndex = 0;
  revision = 1;
  appliedCount = 0;

  /** @param onRefusedWriter Called when a write is denied for lack of permission. */
  constructor(nowMs: () => number, onViolation: (what: string) => void, onRefusedWriter: () => void) {
    this.#nowMs = nowMs;
    this.#onViolation = onViolation;
    this.#onRefusedWriter = onRefusedWriter;
  }

  /** Starts observing a member's state machine. */
  watch(machine: StateMachine, name: string): void {
    observeApplies(machine, this.#nowMs, (applied) => this.#onApply(name, applied));
  }

  #onApply(name: string, applied: Applied): void {
    const { index, command, outcome, atMs } = applied;
    this.appliedCount++;
    const digest = digestOf(applied);
    const known = this.#entries.get(index);
    if (known !== undefined) {
      if (known.digest !== digest)
        this.#onViolation(`members differ at entry ${index}: ${known.by} has ${known.digest}, ${name} has ${digest}`);
      return;
    }
    this.#entries.set(index, { digest, by: name });
    this.appliedIndex = Math.max(this.appliedIndex, index);
    this.#judgeAuthor(applied);
    const { result } = outcome;
    if (result.kind === "compact" && command?.kind === "compact")
      this.compactions.push({ revision: command.revision, time: atMs });
    if (result.kind !== "lease-revoke" || command?.kind !== "lease-revoke") return;
    const kind = command.expiry === undefined ? "revoked" : "expired";
    this.leaseEnds.set(command.id, { at: atMs, kind });
    if (kind === "expired") this.expiries.set(command.id, result.revision);
  }

  #judgeAuthor({ index, command, author, outcome: { result } }: Applied): void {
    if (command === undefined) return;
    // As in etcd, an alarm rejects a command before it is authorized.
    if (result.kind === "rejected" && ["no-space", "corrupt"].includes(result.error.code)) return;
    const wasRefused = result.kind === "rejected" && /^(permission-denied|user-empty)$/.test(result.error.code);
    const isAllowed = this.#accounts.allows(command, author);
    if (isAllowed === wasRefused)
      this.#onViolation(`entry ${index} of ${author} was wrongly ${wasRefused ? "denied" : "permitted"}`);
    if (wasRefused) this.#onRefusedWriter();
    if (result.kind !== "rejected") this.#accounts.follow(command);
  }

  /** Called when a member publishes a revision to its watchers. */
  onEvents(name: string, revision: number, events: readonly Event[]): void {
    const digest = events.reduce((sum, { keyValue }) => crc32(keyValue, 0, keyValue.length, sum), 0);
    const known = this.#digestOfRevision.get(revision);
    if (known !== undefined) {
      if (known !== digest) this.#onViolation(`member ${name} has other changes in revision ${revision} than others`);
      return;
    }
    if (revision !== this.revision + 1)
      this.#onViolation(`member ${name} is the first with revision ${revision}, after ${this.revision}`);
    this.revision = revision;
    this.#digestOfRevision.set(revision, digest);
    const changes = events.map(({ kind, keyValue }) => ({ kind, keyValue: toKeyValue(keyValue) }));
    this.changes.set(revision, { revision, changes });
    this.appliedAtMs.set(revision, this.#nowMs());
    for (const { kind, keyValue } of changes) {
      const versions = this.#versions.get(keyValue.key) ?? [];
      this.#versions.set(keyValue.key, versions);
      versions.push({ revision, keyValue: kind === "put" ? keyValue : undefined });
    }
  }

  keyAt(key: string, revision: number): KeyValue | undefined {
    return this.#versions.get(key)?.findLast((version) => version.revision <= revision)?.keyValue;
  }

  /** Returns the current key-value pairs in key order. */
  live(): readonly KeyValue[] {
    return [...this.#versions.keys()].sort().flatMap((key) => this.keyAt(key, this.revision) ?? []);
  }
}

/** Digests everything that must be identical on all members that apply the entry. */
function digestOf({ term, command, outcome: { result, events }, state }: Applied): string {
  const told = result.kind === "rejected" ? result.error.code : "revision" in result ? result.revision : "";
  const kept = events?.events ?? [];
  const changed = kept.reduce((sum, { keyValue }) => crc32(keyValue, 0, keyValue.length, sum), events?.eventCount ?? 0);
  return `${term} ${command?.kind ?? "nothing"} -> ${result.kind} ${told} ${changed} @${state}`;
}
