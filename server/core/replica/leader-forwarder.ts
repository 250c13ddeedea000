// Handles requests that only the leader can serve: lease renewal, lease TTL and learner promotion. Followers forward
// them to the leader, and retry if the leader changes.

import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import type { RoleState } from "../raft/types.ts";
import { StateError, type StateErrorCode, stateErrorCodes } from "../state/errors.ts";
import { ReplicaError, type ReplicaErrorCode } from "./errors.ts";
import type { LeaseTime, Lessor } from "./lessor.ts";
import type { PendingLeaseChanges } from "./pending-lease-changes.ts";
import type { LeaderRequest, PeerResponse, Transport } from "./transport.ts";

export interface LeaderForwarderOptions {
  readonly lessor: Lessor;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly roleState: () => RoleState;
  /** Resolves once a local read is linearizable; undefined if it already is. */
  readonly readBarrier: () => Promise<void> | undefined;
  /** Resolves once a quorum has confirmed the leader, without waiting for apply; undefined for a single member. */
  readonly leadershipBarrier: () => Promise<void> | undefined;
  readonly pendingLeaseChanges: PendingLeaseChanges;
  /** Promotes a learner. Called only on the leader. */
  readonly promote: (id: bigint) => Promise<void>;
}

/** Delay before retrying a request to the leader. */
const retryMs = 50;

export class LeaderForwarder {
  readonly #options: LeaderForwarderOptions;
  /** The requests in flight to another member, with the function that stops waiting for each. */
  readonly #forwarded = new Set<{ readonly to: bigint; readonly abandon: () => void }>();

  constructor(options: LeaderForwarderOptions) {
    this.#options = options;
  }

  /**
   * Renews a lease and returns its TTL in seconds, or 0 if it does not exist.
   *
   * @throws ReplicaError `no-leader`, `timed-out`
   */
  async renewLease(id: bigint): Promise<number> {
    const response = await this.#call({ kind: "lease-renew", id });
    return response.kind === "lease-renewed" ? response.ttlSeconds : 0;
  }

  /**
   * Returns a lease's granted and remaining TTL, or undefined if it does not exist.
   *
   * @throws ReplicaError `no-leader`, `timed-out`
   */
  async leaseTimeToLive(id: bigint): Promise<LeaseTime | undefined> {
    const response = await this.#call({ kind: "lease-time-to-live", id });
    if (response.kind !== "lease-time" || response.grantedTtlSeconds === 0) return undefined;
    return response;
  }

  /** @throws ReplicaError StateError */
  async promoteMember(id: bigint): Promise<void> {
    await this.#call({ kind: "member-promote", id });
  }

  /** Sends a request to the current leader, retrying until there is a response or the timeout expires. */
  async #call(request: LeaderRequest): Promise<PeerResponse> {
    const { clock, roleState } = this.#options;
    const deadlineMs = clock.nowMs() + this.#options.timeoutMs;
    for (;;) {
      const { role, leader } = roleState();
      let response: PeerResponse;
      if (role === "leader") response = await this.handle(request);
      else if (leader === undefined) response = { kind: "failed", code: "no-leader" satisfies ReplicaErrorCode };
      else response = await this.#forward(leader, request).catch((error: unknown) => toForwardFailure(request, error));
      if (response.kind !== "failed") return response;
      const isMoving = response.code === "not-leader" || response.code === "no-leader";
      if (!isMoving || clock.nowMs() + retryMs >= deadlineMs) throw fromFailure(response.code);
      await sleepUnref(clock, retryMs);
    }
  }

  #forward(to: bigint, request: LeaderRequest): Promise<PeerResponse> {
    return new Promise((resolve, reject) => {
      const call = { to, abandon: () => reject(new ReplicaError("no-leader", "the leader changed")) };
      // A promotion cannot be retried on a new leader, so keep waiting for the former leader's response.
      if (request.kind !== "member-promote") this.#forwarded.add(call);
      this.#options.transport
        .call(to, request)
        .then(resolve, reject)
        .finally(() => this.#forwarded.delete(call));
    });
  }

  /** Retries lease requests on a new leader. The link to the former one may be silent for longer than a TTL. */
  onRoleState({ leader }: RoleState): void {
    if (leader === undefined) return;
    for (const { to, abandon } of this.#forwarded) if (to !== leader) abandon();
  }

  /** Handles a request on the leader. Expected errors are returned as a `failed` response. */
  async handle(request: LeaderRequest): Promise<PeerResponse> {
    const { lessor, readBarrier, promote } = this.#options;
    try {
      if (request.kind === "lease-renew") {
        const ttlSeconds = await lessor.whileRenewing(request.id, () => this.#renew(request.id));
        return { kind: "lease-renewed", ttlSeconds };
      }
      // Confirm leadership before responding: a newer leader may already have expired the lease.
      await readBarrier();
      if (!lessor.isPrimary) throw new ReplicaError("not-leader");
      switch (request.kind) {
        case "lease-time-to-live": {
          const time = lessor.timeToLive(request.id);
          return { kind: "lease-time", grantedTtlSeconds: 0, remainingSeconds: 0, ...time };
        }
        case "member-promote":
          await promote(request.id);
          return { kind: "done" };
      }
    } catch (error) {
      // Only followers reject requests as `stalled`, and the protocol has no such code.
      if (error instanceof ReplicaError && error.code === "stalled") return toFailure(new ReplicaError("not-leader"));
      return toFailure(error);
    }
  }

  /** Waits for apply only where the result depends on it: apply can be blocked for longer than a TTL. */
  async #renew(id: bigint): Promise<number> {
    const { lessor, leadershipBarrier, readBarrier, pendingLeaseChanges } = this.#options;
    await leadershipBarrier();
    if (!lessor.isPrimary || pendingLeaseChanges.has(id)) await readBarrier();
    if (!lessor.isPrimary) throw new ReplicaError("not-leader");
    return (await lessor.renew(id))?.ttlSeconds ?? 0;
  }
}

/**
 * Maps a transport error to a response. Lease requests are safe to retry. A promotion may have been applied, so it is
 * reported as `leader-changed` (outcome unknown) and is not retried.
 */
function toForwardFailure({ kind }: LeaderRequest, error: unknown): ReturnType<typeof toFailure> {
  const failure = toFailure(error);
  const isChange = kind === "member-promote" && failure.code === ("no-leader" satisfies ReplicaErrorCode);
  return isChange ? { kind: "failed", code: "leader-changed" satisfies ReplicaErrorCode } : failure;
}

function toFailure(error: unknown): { readonly kind: "failed"; readonly code: string } {
  if (error instanceof ReplicaError || error instanceof StateError) return { kind: "failed", code: error.code };
  throw error;
}

function fromFailure(code: string): Error {
  if (stateErrorCodes.includes(code as StateErrorCode)) return new StateError(code as StateErrorCode);
  return new ReplicaError(code as ReplicaErrorCode);
}
