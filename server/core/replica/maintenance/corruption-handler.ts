// Decides what a running member does when it learns that its data is corrupt.

import { CorruptFileError } from "../../../../lib/files/checked-json.ts";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { Alarm } from "../../state/command.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { CorruptRecordError, StorageError } from "../../storage/backend.ts";
import { WalError } from "../../wal/wal-error.ts";
import { ReplicaError } from "../errors.ts";
import type { Transport } from "../transport.ts";

/** This member's store is corrupt, and the other members can continue without it. */
export class CorruptStoreError extends Error {
  override readonly name = "CorruptStoreError";
}

/**
 * Whether an error or its cause shows that this member's data is corrupt. A failed assertion does not, because a bug
 * would recur on a repaired member.
 */
export function isCorruption(error: unknown): error is Error {
  if (error instanceof StorageError || error instanceof WalError) return error.code === "corrupt";
  if ([CorruptRecordError, CorruptFileError, CorruptStoreError].some((type) => error instanceof type)) return true;
  return error instanceof Error && isCorruption(error.cause);
}

export interface CorruptionHandlerOptions {
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly transport: Pick<Transport, "call" | "connectedMs">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly signal: AbortSignal;
  readonly proposeAlarm: (alarm: Alarm, isRaised: boolean) => Promise<unknown>;
  /** Transfers leadership away if this member is the leader. */
  readonly transferLeadership: () => Promise<void>;
  readonly onFailed: (error: unknown) => void;
}

const pollMs = 1000;
const decisionPollMs = 100;

export class CorruptionHandler {
  /** The number of calls of {@link CorruptionHandler.report}. */
  reportCount = 0;
  readonly #options: CorruptionHandlerOptions;
  /** A corrupt member is `needed` while the others have no quorum without it. */
  #state: "intact" | "leaving" | "needed" = "intact";

  constructor(options: CorruptionHandlerOptions) {
    this.#options = options;
  }

  /**
   * Call for every corrupt row or page that is found. The member stops as soon as the others have a quorum without it.
   * Until then it keeps serving, which is safe because reads are verified, and the CORRUPT alarm blocks writes.
   *
   * @returns Whether this member is about to stop, so that its clients should use another.
   */
  report(error: Error): boolean {
    this.reportCount++;
    if (!this.isCorrupt) {
      this.#state = this.#isQuorum(this.#workingVoters()) ? "leaving" : "needed";
      this.#handle(error).catch(this.#options.onFailed);
    }
    return this.#state === "leaving";
  }

  get isCorrupt(): boolean {
    return this.#state !== "intact";
  }

  /** Whether this member is corrupt, and keeps running because the others have no quorum without it. */
  get isNeeded(): boolean {
    return this.#state === "needed";
  }

  /** Waits while this member is about to stop. Resolves with whether it keeps running. */
  async keepsRunning(): Promise<boolean> {
    const { clock, signal } = this.#options;
    while (this.#state === "leaving" && !signal.aborted) await sleepUnref(clock, decisionPollMs, signal);
    return !signal.aborted;
  }

  /** Stops this member at once, because its wrong rows have valid checksums. Returns false if the others need it. */
  onOutvoted(): boolean {
    if (!this.#isQuorum(this.#workingVoters())) return false;
    this.#state = "leaving";
    this.#stop("its data differs from that of a majority of the members");
    return true;
  }

  async #handle(error: Error): Promise<void> {
    const { memberId, machine, clock, logger, signal, proposeAlarm, transferLeadership } = this.#options;
    const fields = { "local-member-id": memberId.toString(16), error: error.message };
    logger.log("error", "found a corrupt record in the store", fields);
    const alarm = { memberId, type: "corrupt" } as const;
    for (let wasRaised = false; !signal.aborted; await sleepUnref(clock, pollMs, signal)) {
      if (wasRaised && !machine.alarms.has(alarm)) {
        // The member has passed an examination, or an operator wants to go on until the row is found again.
        this.#state = "intact";
        return;
      }
      if (await this.#othersHaveQuorum()) {
        this.#state = "leaving";
        await transferLeadership();
        // The transfer may have failed because a member has stopped meanwhile.
        if (await this.#othersHaveQuorum()) return this.#stop(error.message, error);
      }
      this.#state = "needed";
      if (!wasRaised && !machine.alarms.has(alarm)) {
        await proposeAlarm(alarm, true).catch((cause: unknown) => {
          logger.log("warn", "failed to raise the CORRUPT alarm; retrying", { error: String(cause) });
        });
      }
      wasRaised ||= machine.alarms.has(alarm);
    }
  }

  #stop(reason: string, cause?: Error): void {
    this.#options.onFailed(new CorruptStoreError(`this member's store is corrupt: ${reason}`, { cause }));
  }

  /**
   * Probes the other voters. A member reports its corruption to probes before it sends its own, so of two that find
   * corruption at the same time, at least one sees the other and stays.
   */
  async #othersHaveQuorum(): Promise<boolean> {
    const intact: bigint[] = [];
    const probe = async (id: bigint): Promise<void> => {
      try {
        const response = await this.#options.transport.call(id, { kind: "health" });
        if (response.kind !== "failed" || response.code !== "corrupt") intact.push(id);
      } catch (error) {
        if (!(error instanceof ReplicaError)) throw error;
      }
    };
    await Promise.all(this.#workingVoters().map(probe));
    return this.#isQuorum(intact);
  }

  /** Returns the other voters that are connected and have no CORRUPT alarm. */
  #workingVoters(): bigint[] {
    const { machine, memberId, transport } = this.#options;
    const isWorking = (id: bigint): boolean =>
      transport.connectedMs(id) !== undefined && !machine.alarms.has({ memberId: id, type: "corrupt" });
    return this.#voters().filter((id) => id !== memberId && isWorking(id));
  }

  #isQuorum(ids: readonly bigint[]): boolean {
    return ids.length > this.#voters().length / 2;
  }

  #voters(): bigint[] {
    return this.#options.machine.members.list().flatMap(({ id, isLearner }) => (isLearner ? [] : [id]));
  }
}
