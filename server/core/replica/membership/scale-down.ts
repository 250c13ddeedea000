// Shrinks the cluster with its StatefulSet. Kubernetes stops all surplus pods at once, which could take the quorum with
// them, and also a remaining pod if the template has changed. So every member keeps running until the leader has removed
// the surplus ones. They read the size from the StatefulSet itself, because a ConfigMap or a DNS record would arrive
// after the pods have been told to stop.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import { waitAtMost } from "../../../../lib/time/time-limit.ts";
import { systemUser } from "../../state/auth/auth-command.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import { StateError } from "../../state/errors.ts";
import { ReplicaError } from "../errors.ts";
import type { Replica } from "../replica.ts";
import type { Transport } from "../transport.ts";
import { configuredSize, putSetting, sizeSetting } from "./records.ts";

export interface ScaleDownOptions {
  readonly statefulSet: string;
  /** Returns the StatefulSet's desired number of pods. Rejects after a timeout. */
  readonly readReplicas: () => Promise<number>;
  readonly replica: Replica;
  readonly transport: Pick<Transport, "connectedMs">;
  /** Aborted when this member learns that it was removed. */
  readonly removed: AbortSignal;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly onFailed: (error: unknown) => void;
}

/** With the rest of the shutdown, this fits in a pod's default grace period of 30 s. */
export const maxRemovalWaitMs = 22_000;
const pollMs = 2000;
/** A busy API server may fail a request. Without any API server, the member stops after this many. */
const maxReadsAtStop = 3;
/** Minimum interval between identical warnings. */
const reminderMs = 60_000;

/** Returns the ordinal of the pod of a StatefulSet that has these URLs, if any. */
export function ordinalOf(statefulSet: string, peerUrls: readonly string[]): number | undefined {
  const [, name, ordinal] = /^https?:\/\/([^.:]+)-(\d+)[.:]/.exec(peerUrls[0] ?? "") ?? [];
  return name === statefulSet ? Number(ordinal) : undefined;
}

export class ScaleDown {
  readonly #options: ScaleDownOptions;
  readonly #closed = new AbortController();
  #replicasAtStop: number | undefined;
  #warned = { text: "", atMs: 0 };

  constructor(options: ScaleDownOptions) {
    this.#options = options;
    this.#run().catch(options.onFailed);
  }

  /** First waits until this member or all surplus ones are removed, for at most {@link maxRemovalWaitMs}. */
  async close(): Promise<void> {
    const { clock, logger } = this.#options;
    await waitAtMost(clock, this.#waitForRemovals(), maxRemovalWaitMs);
    this.#closed.abort();
    if (!this.#isRemovalPending()) return;
    logger.log("error", "failed to finish the scale-down before stopping; the cluster still has surplus members", {
      advice: "If the cluster has lost its quorum, restore the earlier number of replicas and keep the volumes.",
    });
  }

  async #waitForRemovals(): Promise<void> {
    const { clock, logger, removed } = this.#options;
    for (let attempt = 1; !removed.aborted; attempt++) {
      this.#replicasAtStop = await this.#readReplicas();
      if (this.#replicasAtStop !== undefined || attempt === maxReadsAtStop) break;
      await sleepUnref(clock, pollMs, removed);
    }
    if (!this.#isRemovalPending()) return;
    logger.log("info", "the StatefulSet was scaled down; waiting for the removal of the surplus members");
    while (this.#isRemovalPending() && !this.#closed.signal.aborted) await sleepUnref(clock, pollMs, removed);
    // A removed member may learn of its removal only when it reconnects, so a remaining one must still be listening.
    await sleepUnref(clock, pollMs, removed);
  }

  #isRemovalPending(): boolean {
    const { replica, removed } = this.#options;
    return (
      !removed.aborted && replica.machine.members.list().some((each) => this.#isSurplus(each, this.#replicasAtStop))
    );
  }

  async #run(): Promise<void> {
    const { replica, clock } = this.#options;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        if (replica.roleState.role === "leader") await this.#removeSurplus();
      } catch (error) {
        if (!(error instanceof ReplicaError || error instanceof StateError)) throw error;
        this.#warn(`failed to remove a surplus member: ${error.code}; retrying`);
      }
      await sleepUnref(clock, pollMs, signal);
    }
  }

  async #removeSurplus(): Promise<void> {
    const { replica, transport, logger } = this.#options;
    // Listed before the size is read, so that a member that has joined after a scale-up is not taken for surplus.
    const members = replica.machine.members.list();
    const replicas = await this.#readReplicas();
    const surplus = members.filter((member) => this.#isSurplus(member, replicas));
    if (surplus.length === 0 || this.#closed.signal.aborted) return;
    const size = members.filter((member) => !member.isLearner && !surplus.includes(member)).length;
    // Otherwise the cluster would end up on a single volume, whose pod is being deleted.
    if (size === 0) return this.#warn("failed to remove a surplus member: no remaining pod is a voter; retrying");
    if (size < (configuredSize(replica.machine.settings) ?? 0))
      await putSetting(replica, { name: sizeSetting, value: String(size) });
    const others = surplus.filter(({ id }) => id !== replica.memberId);
    // Members that are down go first. The others may be needed for the quorum until then.
    const down = others.filter(({ id }) => transport.connectedMs(id) === undefined);
    for (const { id, name } of new Set([...down, ...others])) {
      const { result } = await replica.changeMembership({ kind: "member-remove", id }, systemUser, () => {
        if (replica.roleState.role !== "leader") throw new ReplicaError("not-leader");
      });
      if (result.kind === "rejected") throw result.error;
      const reason = `the StatefulSet was scaled down to ${replicas}`;
      const fields = { audit: "member.auto-remove", outcome: "success", member: id.toString(16), name, reason };
      logger.log("warn", "removed a member", fields);
    }
    // The next leader removes this member, so the cluster does not wait for an election timeout.
    if (others.length < surplus.length) await replica.leaderTransfer.transferToBest();
  }

  /** A scale to zero only stops the cluster. A member outside the StatefulSet is never surplus. */
  #isSurplus({ peerUrls }: Member, replicas: number | undefined): boolean {
    const ordinal = ordinalOf(this.#options.statefulSet, peerUrls);
    return ordinal !== undefined && replicas !== undefined && replicas > 0 && ordinal >= replicas;
  }

  #readReplicas(): Promise<number | undefined> {
    return this.#options.readReplicas().catch((error: Error) => {
      this.#warn(`failed to read the size of the StatefulSet: ${error.message}; a scale-down would remove no member`);
      return undefined;
    });
  }

  #warn(text: string): void {
    const { clock, logger } = this.#options;
    if (text === this.#warned.text && clock.nowMs() - this.#warned.atMs < reminderMs) return;
    this.#warned = { text, atMs: clock.nowMs() };
    logger.log("warn", text);
  }
}
