// Crash detection: revokes a lease whose client has disconnected and has not returned to any member.
//
// A binding exists only in the memory of the client's member, so it is lost with that member. Members learn of each other's
// bindings through the log: each one starts with a checkpoint of the lease's full TTL, and any later checkpoint of that
// lease voids it. Every release applies checkpoints, so this needs no feature version. In doubt a binding is void, because
// a live client then binds again, and the TTL covers a dead one.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import type { RoleState } from "../raft/types.ts";
import type { Principal } from "../state/auth/auth-command.ts";
import type { LeaseCheckpoint } from "../state/command.ts";
import type { Lease } from "../state/lease/lease-store.ts";
import { type ApplyOutcome, type CommandResult, endedLeasesOf } from "../state/outcome.ts";
import { ReplicaError } from "./errors.ts";
import { maxCheckpointsPerCommand } from "./lessor.ts";

export interface LeaseBindingsOptions {
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly roleState: () => RoleState;
  readonly checkpoint: (checkpoints: readonly LeaseCheckpoint[]) => Promise<ApplyOutcome>;
  readonly revoke: (id: bigint, principal: Principal, address: string) => Promise<ApplyOutcome>;
}

/** The client of a binding. */
export interface LeaseHolder {
  readonly graceMs: number;
  readonly principal: Principal;
  readonly address: string;
  /** Called at most once, when the binding is void or the lease is gone. */
  readonly onEnd: (reason: "superseded" | "revoked") => void;
}

export interface LeaseBinding {
  readonly lease: Lease;
  readonly holder: LeaseHolder;
  /** The latest checkpoint of the lease, until the binding has found its own. */
  checkpoint: CommandResult | undefined;
  isEstablished: boolean;
}

/** A grace period that ends this late is repeated, because the client's return may be unread in a socket. */
const stallMs = 200;
/** The minimum length of a repeated grace period, because a client that found no leader is in backoff. */
const repeatedGraceMs = 5000;

export class LeaseBindings {
  readonly #options: LeaseBindingsOptions;
  readonly #revoked: Counter;
  readonly #bindings = new Map<bigint, LeaseBinding>();
  /** The checkpoint that has not been proposed yet. */
  #batch: { readonly ids: Set<bigint>; readonly outcome: Promise<ApplyOutcome> } | undefined;
  #lastOutcome: Promise<unknown> = Promise.resolve();

  constructor(options: LeaseBindingsOptions) {
    this.#options = options;
    this.#revoked = options.metrics.counter("quorate_lease_disconnect_revokes_total");
  }

  /**
   * Binds a lease, and resolves once all its earlier bindings are void. Returns undefined if `onEnd` was called meanwhile.
   *
   * @throws ReplicaError
   */
  async bind(lease: Lease, holder: LeaseHolder): Promise<LeaseBinding | undefined> {
    const { id } = lease;
    const binding: LeaseBinding = { lease, holder, checkpoint: undefined, isEstablished: false };
    this.#end(id, "superseded");
    this.#bindings.set(id, binding);
    try {
      const { result } = await this.#checkpoint(id);
      // Further entries may have been applied before this continuation.
      if (this.#isCurrent(binding) && binding.checkpoint !== result) this.#end(id, "superseded");
    } catch (error) {
      this.unbind(binding);
      throw error;
    }
    binding.checkpoint = undefined;
    binding.isEstablished = true;
    return this.#isCurrent(binding) ? binding : undefined;
  }

  /** Ends a binding without any effect on its lease. */
  unbind(binding: LeaseBinding): void {
    if (this.#isCurrent(binding)) this.#bindings.delete(binding.lease.id);
  }

  /** Call when the client has closed its connection. Revokes the lease unless the client returns. */
  async onDisconnected(binding: LeaseBinding): Promise<void> {
    const { clock, logger } = this.#options;
    const { lease, holder } = binding;
    const fields = { lease: lease.id.toString(16), address: holder.address };
    const endMs = clock.nowMs() + lease.ttlSeconds * 1000;
    for (let attempt = 0; this.#isCurrent(binding) && clock.nowMs() < endMs; attempt++) {
      const graceMs = attempt === 0 ? holder.graceMs : Math.max(holder.graceMs, repeatedGraceMs);
      try {
        if (!(await this.#waitForGracePeriod(graceMs)) || !this.#isCurrent(binding)) continue;
        const { result } = await this.#options.revoke(lease.id, holder.principal, holder.address);
        if (result.kind === "lease-revoke") {
          this.#revoked.add(1);
          logger.log("info", "revoked the lease of a disconnected client", fields);
        } else if (result.kind === "rejected" && result.error.code !== "lease-not-found") {
          logger.log("warn", "failed to revoke the lease of a disconnected client", {
            ...fields,
            error: result.error.code,
          });
        }
        break;
      } catch (error) {
        // The client could not have bound the lease either, so it gets another grace period.
        if (!(error instanceof ReplicaError)) throw error;
      }
    }
    this.unbind(binding);
  }

  /** Returns whether the client had a whole grace period in which it could have returned. */
  async #waitForGracePeriod(graceMs: number): Promise<boolean> {
    const { clock, roleState } = this.#options;
    const { term, leader } = roleState();
    const dueMs = clock.nowMs() + graceMs;
    await sleepUnref(clock, graceMs);
    if (leader === undefined || clock.nowMs() - dueMs > stallMs) return false;
    // A read would not wait for a binding that is in the log but, with a slow disk or link, is not committed yet.
    await this.#checkpoint();
    return roleState().term === term;
  }

  /**
   * Commits a checkpoint that is proposed after this call. Only one is in flight, and the calls that arrive meanwhile share
   * the next. That limits the writes of a client, which the rate limit must not do, and of a fleet that reconnects.
   */
  #checkpoint(leaseId?: bigint): Promise<ApplyOutcome> {
    if (this.#batch === undefined || this.#batch.ids.size >= maxCheckpointsPerCommand) {
      const ids = new Set<bigint>();
      const propose = (): Promise<ApplyOutcome> => {
        if (this.#batch?.ids === ids) this.#batch = undefined;
        const leases = [...ids].flatMap((id) => this.#bindings.get(id)?.lease ?? []);
        return this.#options.checkpoint(leases.map(({ id, ttlSeconds }) => ({ id, remainingTtlSeconds: ttlSeconds })));
      };
      // The callers of the previous batch handle its failure.
      const outcome = this.#lastOutcome.then(propose, propose);
      this.#batch = { ids, outcome };
      this.#lastOutcome = outcome;
    }
    if (leaseId !== undefined) this.#batch.ids.add(leaseId);
    return this.#batch.outcome;
  }

  /** Call for every applied command. */
  onResult(result: CommandResult): void {
    if (this.#bindings.size === 0) return;
    for (const id of endedLeasesOf(result)) this.#end(id, "revoked");
    if (result.kind !== "lease-checkpoint") return;
    for (const { id } of result.checkpoints) {
      const binding = this.#bindings.get(id);
      if (binding?.isEstablished) this.#end(id, "superseded");
      else if (binding !== undefined) binding.checkpoint = result;
    }
  }

  /** Voids all bindings. Call on shutdown, and after installing a snapshot, which may cover their successors. */
  endAll(): void {
    for (const id of [...this.#bindings.keys()]) this.#end(id, "superseded");
  }

  #isCurrent(binding: LeaseBinding): boolean {
    return this.#bindings.get(binding.lease.id) === binding;
  }

  #end(id: bigint, reason: "superseded" | "revoked"): void {
    const binding = this.#bindings.get(id);
    this.#bindings.delete(id);
    binding?.holder.onEnd(reason);
  }
}
