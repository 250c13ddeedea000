// The first part of closing a client: it ends the work that depends on the client's leases, and then revokes them.

import type { Clock } from "../lib/time/clock.ts";
import { waitAtMost } from "../lib/time/time-limit.ts";
import { type Duration, toMs } from "./duration.ts";
import { ClosedError } from "./errors.ts";
import type { GuardedWork, Registered } from "./internal/guarded-work.ts";
import { revokeAll } from "./lease/revoke-all.ts";
import type { Logger } from "./logger.ts";
import type { CallOptions } from "./options.ts";

/** Options of {@link Client.close}. */
export interface CloseOptions extends CallOptions {
  /**
   * Time limit of the whole call. Leases that are not revoked by then expire. Default: 30 s for running callbacks to
   * return, and then 2 s for revoking each lease.
   */
  readonly timeout?: Duration | undefined;
  /**
   * Whether to revoke the leases that the client keeps alive, newest first. With `false` they expire. Default `true`.
   */
  readonly revokeLeases?: boolean | undefined;
}

/** How long `close()` waits by default for the cluster to confirm deregistrations and revocations. */
const cleanupTimeoutMs = 2000;

/** The parts of a client that its shutdown uses. */
type ClosingClient = Parameters<typeof revokeAll>[0] & {
  readonly state: string;
  readonly work: GuardedWork;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
};

export class ClientShutdown {
  readonly #client: ClosingClient;
  readonly #options: CloseOptions;
  #deadlineMs: number;

  constructor(client: ClosingClient, options: CloseOptions) {
    this.#client = client;
    this.#options = options;
    this.#deadlineMs = client.clock.nowMs() + toMs(options.timeout ?? cleanupTimeoutMs, "timeout");
  }

  /** The time that is left for the cluster's confirmations. */
  remainingMs(): number {
    return Math.max(0, this.#deadlineMs - this.#client.clock.nowMs());
  }

  /**
   * Stops the recipes and revokes the leases. Between the two, it calls `onIdle`, which must refuse all further callbacks.
   *
   * @returns The error of `close()`, if a release was not confirmed.
   */
  async endWork(onIdle: () => void): Promise<Error | undefined> {
    const { revokeLeases = true, timeout } = this.#options;
    const client = this.#client;
    const { work, clock } = client;
    work.seal();
    const stopping: Promise<unknown>[] = [...work.jobs].map((job) => job.stop(AbortSignal.abort()));
    // Callers stop using the instance while its callbacks finish.
    if (revokeLeases) stopping.push(...[...work.registrations].map((one) => this.#deregister(one)));
    if (work.callbacks().length > 0) await this.#waitForCallbacks();
    if (revokeLeases && stopping.length > 0) {
      // What is still unconfirmed at the deadline expires with its lease.
      await waitAtMost(clock, Promise.all(stopping), this.remainingMs()).catch(() => undefined);
    }
    // An interrupted queue handler may have started a callback since. None starts after `onIdle`, so nothing may be
    // awaited between the last check and that call.
    while (work.callbacks().length > 0) await this.#waitForCallbacks();
    work.group.members.delete(work);
    onIdle();
    // By default, each revocation has its own time, which neither the client's own work nor its other leases use up.
    const limitMs = (): number =>
      timeout === undefined && client.state === "connected" ? cleanupTimeoutMs : this.remainingMs();
    const failure = revokeLeases ? await revokeAll(client, limitMs) : undefined;
    const cleanups = [...work.cleanups.values()].map((run) => run());
    if (revokeLeases && cleanups.length > 0) await waitAtMost(clock, Promise.all(cleanups), this.remainingMs());
    return failure;
  }

  async #waitForCallbacks(): Promise<void> {
    const { work, clock } = this.#client;
    await work.interrupt(new ClosedError("the client is closing"));
    // A caller whose timeout has elapsed no longer waits, so the leases get the default time.
    if (this.#options.timeout === undefined || this.remainingMs() === 0)
      this.#deadlineMs = clock.nowMs() + cleanupTimeoutMs;
  }

  async #deregister(registration: Registered): Promise<void> {
    try {
      await registration.close({ timeout: this.remainingMs() });
    } catch (error) {
      this.#client.logger?.warn({ reason: String(error) }, `failed to deregister ${registration.service}`);
    }
  }
}
