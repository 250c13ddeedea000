// Follows a rollout, and takes the step that each verdict calls for. Every step is decided from one snapshot and compares
// it, so any number of processes can follow the same rollout.
import { TimeoutError } from "../../../sdk/index.ts";
import { ConfigError } from "../../config/config-error.ts";
import { CallTimeout, canaryResult, type Publisher, readResult, unchangedResult } from "./publisher.ts";
import { type CanaryOptions, objectionsToCanary, requireCanary, widenedBy } from "./release-canary.ts";
import { undoRollout } from "./release-rollback.ts";
import { asStored, type Snapshot } from "./release-snapshot.ts";
import { pendingCanaries, type Rollout } from "./release-status.ts";
import type { ReleaseStore } from "./release-store.ts";
import type { CanarySelector, PublishOptions, PublishResult, ReleaseStatus, RolloutOptions } from "./release-types.ts";
import { watchStatus } from "./release-watch.ts";

/** Time for withdrawing a canary after the caller's timeout has elapsed. */
const withdrawTimeout = "5s";

/** What to do with a canary that has not failed. A rollout to all instances is always followed to its end. */
export type CanaryGoal =
  /** Promote it once it has passed. */
  | { readonly kind: "promote" }
  /** Leave it in place, and return once every canary has applied it. */
  | { readonly kind: "hold" }
  /** Widen it once it has passed, and return. */
  | { readonly kind: "widen"; readonly selector: CanarySelector };

export const goalOf = ({ autoPromote = true }: Pick<PublishOptions, "autoPromote">): CanaryGoal =>
  autoPromote ? { kind: "promote" } : { kind: "hold" };

/** Follows the rollout of `version`, or else the one in progress, until it has ended or `goal` is reached. */
export function followRollout(
  publisher: Publisher,
  version: number | undefined,
  goal: CanaryGoal,
  options: RolloutOptions,
): Promise<PublishResult> {
  return new RolloutFollower(publisher, version, goal).run(options);
}

/** Widens the canary once it has passed, and then follows it toward `goal`. */
export async function widenAndFollow(
  publisher: Publisher,
  selector: CanarySelector,
  goal: CanaryGoal,
  options: CanaryOptions & RolloutOptions,
): Promise<PublishResult> {
  const timeout = new CallTimeout(publisher, options);
  const snapshot = await publisher.withStore(options, (store) => store.read());
  const { version } = requireCanary(publisher, "widen", asStored(snapshot), options.version).release;
  const widened = await followRollout(publisher, version, { kind: "widen", selector }, timeout.remaining());
  if (widened.state !== "canary") return widened;
  return followRollout(publisher, version, goal, timeout.remaining());
}

/**
 * Each step returns the result of the call, or `undefined` to wait for the next change of the keys. A write is such a
 * change, whether it is this follower's or that of a publisher which has won the race, so most steps need not know
 * whether theirs has succeeded.
 */
class RolloutFollower {
  readonly #publisher: Publisher;
  readonly #goal: CanaryGoal;
  /** Fixed by the first snapshot at the latest, so that the follower never acts on a later rollout. */
  #version: number | undefined;

  constructor(publisher: Publisher, version: number | undefined, goal: CanaryGoal) {
    this.#publisher = publisher;
    this.#version = version;
    this.#goal = goal;
  }

  async run(options: RolloutOptions): Promise<PublishResult> {
    try {
      return await watchStatus(this.#publisher, options, (store, snapshot, status) =>
        this.#step(store, snapshot, status),
      );
    } catch (error) {
      // A promotion that may have been written must not be reported as withdrawn.
      if (!(error instanceof TimeoutError) || error.outcome === "unknown") throw error;
      const cleanup = { timeout: withdrawTimeout, signal: options.signal } as const;
      return this.#publisher.withStore(cleanup, (store) => this.#withdrawAfterTimeout(store, error));
    }
  }

  async #step(store: ReleaseStore, snapshot: Snapshot, status: ReleaseStatus): Promise<PublishResult | undefined> {
    const stored = asStored(snapshot);
    this.#version ??= stored.current.rollout?.version;
    if (
      stored.failure !== undefined &&
      this.#version !== undefined &&
      this.#version === stored.current.rollout?.version
    ) {
      // The instances may have returned to the previous values already. This records it in keys that they cannot change.
      await undoRollout(this.#publisher, store, stored, stored.failure);
      return undefined;
    }
    const result = await this.#resultIfEnded(store, snapshot);
    const { rollout } = status;
    if (result !== undefined || rollout === undefined) return result;
    if (rollout.verdict === "failed") {
      await undoRollout(this.#publisher, store, snapshot, rollout.reason);
      return undefined;
    }
    if (rollout.stage === "all") {
      if (rollout.verdict === "passed") await store.complete(snapshot);
      return undefined;
    }
    const goal = this.#goal;
    switch (goal.kind) {
      case "hold":
        return pendingCanaries(status).length === 0 ? canaryResult(rollout.release.version, snapshot) : undefined;
      case "promote":
        if (await this.#mayAdvance(store, snapshot, rollout)) {
          await store.promote(snapshot, { isForced: false, isAwaited: true });
        }
        return undefined;
      case "widen":
        return this.#widen(store, snapshot, rollout, goal.selector);
    }
  }

  async #widen(
    store: ReleaseStore,
    snapshot: Snapshot,
    rollout: Rollout,
    selector: CanarySelector,
  ): Promise<PublishResult | undefined> {
    const result = canaryResult(rollout.release.version, snapshot);
    // This precedes the verdict, so that an unusable selector fails the call before the bake time has elapsed.
    const wider = widenedBy(selector, snapshot);
    if (wider === undefined) return result;
    if (!(await this.#mayAdvance(store, snapshot, rollout))) return undefined;
    return (await store.widen(snapshot, wider)) ? result : undefined;
  }

  /** Returns whether the canary has passed and is still valid. Withdraws it if an application would now reject it. */
  async #mayAdvance(store: ReleaseStore, snapshot: Snapshot, rollout: Rollout): Promise<boolean> {
    if (rollout.verdict !== "passed") return false;
    const objections = await objectionsToCanary(this.#publisher, store, await store.readForDraft());
    if (objections.length === 0) return true;
    await undoRollout(this.#publisher, store, snapshot, ConfigError.of(objections).message);
    return false;
  }

  async #resultIfEnded(store: ReleaseStore, snapshot: Snapshot): Promise<PublishResult | undefined> {
    const inProgress = snapshot.current.rollout?.version;
    this.#version ??= inProgress;
    if (this.#version === undefined) return unchangedResult(snapshot);
    return inProgress === this.#version ? undefined : readResult(store, snapshot, this.#version);
  }

  /**
   * A canary that has not passed in time is withdrawn. A release that all instances have received stays, because a slow
   * instance is no evidence against it; the call then fails with `timeout`.
   */
  async #withdrawAfterTimeout(store: ReleaseStore, timeout: TimeoutError): Promise<PublishResult> {
    for (;;) {
      const snapshot = await store.read();
      const result = await this.#resultIfEnded(store, snapshot);
      if (result !== undefined) return result;
      if (snapshot.current.canary === undefined) throw timeout;
      await undoRollout(this.#publisher, store, snapshot, timeout.message);
    }
  }
}
