// Deletes the keys and leases of failed Lock and Campaign calls in the background. Other waiters may be blocked behind
// them, so each deletion is retried until it is applied. It is proposed as the caller's user, so permissions still
// apply, but without its token, which may have expired.

import { TxnRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { backoffMs } from "../../../sdk/internal/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import type { Logger } from "../../lib/logger.ts";
import { sleep } from "../../lib/sleep.ts";
import { WireReader } from "../../lib/wire-reader.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { Replica } from "../../replica/replica.ts";
import type { Principal } from "../../state/auth/auth-command.ts";
import { decodeTxn } from "../../state/request-codec.ts";

export interface WaiterCleanupOptions {
  readonly replica: Pick<Replica, "propose" | "proposeInternal">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const backoff = { initialMs: 50, maxMs: 2000 } as const;

export class WaiterCleanup {
  readonly #options: WaiterCleanupOptions;
  readonly #pending = new Set<Promise<void>>();
  readonly #stop = new AbortController();

  constructor(options: WaiterCleanupOptions) {
    this.#options = options;
  }

  /** Applies `request` as `principal`. It must be idempotent. */
  commit(request: Partial<TxnRequest>, principal: Principal): void {
    const bytes = TxnRequest.encode(TxnRequest.create(request)).finish();
    this.#add(() => this.#options.replica.propose(decodeTxn(new WireReader(bytes)), bytes, principal));
  }

  /** Revokes a lease, which deletes its keys. */
  revokeLease(id: bigint, principal: Principal): void {
    this.#add(() => this.#options.replica.proposeInternal({ kind: "lease-revoke", id, expiry: undefined }, principal));
  }

  /**
   * Waits up to `timeoutMs` for pending cleanups, then stops retrying the rest.
   *
   * @param isLast Resolves when no more cleanups will be added.
   */
  async settle(timeoutMs: number, isLast: Promise<void>): Promise<void> {
    const timeout = createDeferred<void>();
    const timer = this.#options.clock.setTimer(timeoutMs, timeout.resolve);
    await Promise.race([timeout.promise, isLast.then(() => this.#settled())]);
    timer.cancel();
    this.#stop.abort();
  }

  async #settled(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }

  #add(work: () => Promise<unknown>): void {
    const done = this.#retry(work).finally(() => this.#pending.delete(done));
    this.#pending.add(done);
  }

  /** Retries until the proposal is applied. A rejection by the state machine is final. */
  async #retry(work: () => Promise<unknown>): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#stop;
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        await work();
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError)) {
          logger.log("error", "failed to clean up lock or election waiter", { error: String(error) });
          return;
        }
        // The member has stopped. The key is deleted when its lease expires.
        if (error.code === "stopped") return;
      }
      await sleep(clock, backoffMs(backoff, attempt), signal);
    }
  }
}
