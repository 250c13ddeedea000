// Leadership transfers, on request or before a shutdown.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import type { RoleState } from "../../raft/types.ts";
import { ReplicaError } from "../errors.ts";

export interface LeaderTransferOptions {
  readonly memberId: bigint;
  readonly node: Pick<RawNode, "transferLeader" | "bestTransferee">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly electionTimeoutMs: number;
  readonly roleState: () => RoleState;
  readonly voters: () => readonly bigint[];
  /** Schedules an iteration of the ready loop. */
  readonly schedule: () => void;
}

/** Interval for polling whether the transfer has completed. */
const checkMs = 10;

export class LeaderTransfer {
  readonly #options: LeaderTransferOptions;

  constructor(options: LeaderTransferOptions) {
    this.#options = options;
  }

  /**
   * Transfers leadership to another voter.
   *
   * @throws ReplicaError `not-leader`, `bad-transferee`, `transfer-timed-out`
   */
  async moveTo(target: bigint): Promise<void> {
    const { memberId, node, clock, electionTimeoutMs, roleState, voters, schedule } = this.#options;
    if (roleState().role !== "leader") throw new ReplicaError("not-leader");
    if (target === memberId) return;
    if (!voters().includes(target)) throw new ReplicaError("bad-transferee");
    if (node.transferLeader(target).kind === "rejected") throw new ReplicaError("bad-transferee");
    schedule();
    const deadlineMs = clock.nowMs() + electionTimeoutMs;
    while (roleState().leader !== target) {
      // The deadline is for the target to catch up. Its election takes further round trips.
      const electionMs = roleState().leader === undefined ? electionTimeoutMs : 0;
      if (clock.nowMs() >= deadlineMs + electionMs) throw new ReplicaError("transfer-timed-out");
      await sleepUnref(clock, checkMs);
    }
  }

  /** Transfers leadership to the most up-to-date voter, so that stopping this member causes no election timeout. */
  async transferToBest(): Promise<void> {
    const { node, logger } = this.#options;
    const { bestTransferee: target } = node;
    if (target === undefined) return;
    await this.moveTo(target).catch((error: unknown) => {
      logger.log("warn", "failed to transfer leadership", { error: String(error) });
    });
  }
}
