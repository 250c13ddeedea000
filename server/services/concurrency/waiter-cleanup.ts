// Takes away what calls leave behind in the store when they give up. Nobody waits for it, but others may wait behind it,
// so it is tried until it is done. It is done in the caller's name, whose token may have run out meanwhile: what the caller may
// not write does not go for its sake.
import { TxnRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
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

const pauseMs = { first: 50, most: 2000 } as const;

export class WaiterCleanup {
  readonly #options: WaiterCleanupOptions;
  readonly #pending = new Set<Promise<void>>();
  readonly #stop = new AbortController();

  constructor(options: WaiterCleanupOptions) {
    this.#options = options;
  }

  /** Carries out `request` in the name of its author. It must be safe to repeat. */
  commit(request: Partial<TxnRequest>, principal: Principal): void {
    const bytes = TxnRequest.encode(TxnRequest.create(request)).finish();
    this.#add(() => this.#options.replica.propose(decodeTxn(new WireReader(bytes)), bytes, principal));
  }

  /** Ends a lease, and what is attached to it. */
  revokeLease(id: bigint, principal: Principal): void {
    this.#add(() => this.#options.replica.proposeInternal({ kind: "lease-revoke", id, expiry: undefined }, principal));
  }

  /**
   * Resolves when `isLast` has and nothing is under way any more, or after `timeoutMs`: what is left then is given up.
   * @param isLast Resolves when there will be no further departure.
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

  /** An outcome is an outcome: what is refused by the state is not there to be taken away. */
  async #retry(work: () => Promise<unknown>): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#stop;
    for (let delayMs: number = pauseMs.first; !signal.aborted; delayMs = Math.min(delayMs * 2, pauseMs.most)) {
      try {
        await work();
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError)) {
          logger.log("error", "cannot leave a queue", { error: String(error) });
          return;
        }
        // The member has ended, and what it leaves behind goes with its lease.
        if (error.code === "stopped") return;
      }
      await sleep(clock, delayMs, signal);
    }
  }
}
