// Decides what a running member does when it learns that its data is corrupt.
import { CorruptFileError } from "../../../lib/checked-json.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/logger.ts";
import { sleep } from "../../../lib/sleep.ts";
import type { Alarm } from "../../state/command.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { CorruptRecordError, StorageError } from "../../storage/backend.ts";
import { WalError } from "../../wal/wal-error.ts";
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
  readonly transport: Pick<Transport, "connectedMs">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  readonly proposeAlarm: (alarm: Alarm, isRaised: boolean) => Promise<unknown>;
  /** Transfers leadership away if this member is the leader. */
  readonly transferLeadership: () => Promise<void>;
  readonly onFailed: (error: unknown) => void;
}

const pollMs = 1000;

export class CorruptionHandler {
  readonly #options: CorruptionHandlerOptions;
  #isHandling = false;

  constructor(options: CorruptionHandlerOptions) {
    this.#options = options;
  }

  /**
   * Call for every corrupt row or page that is found. The member stops as soon as the others have a quorum without it.
   * Until then it keeps serving, which is safe because reads are verified, and the CORRUPT alarm blocks writes.
   */
  report(error: Error): void {
    if (this.#isHandling) return;
    this.#isHandling = true;
    this.#handle(error)
      .catch(this.#options.onFailed)
      .finally(() => {
        this.#isHandling = false;
      });
  }

  /** Whether this member is about to stop. */
  get isLeaving(): boolean {
    return this.#isHandling && this.#othersHaveQuorum();
  }

  /** Stops this member at once, because its wrong rows have valid checksums. Returns false if the others need it. */
  onOutvoted(): boolean {
    if (!this.#othersHaveQuorum()) return false;
    this.#stop("its data differs from that of a majority of the members");
    return true;
  }

  async #handle(error: Error): Promise<void> {
    const { memberId, machine, clock, logger, signal, proposeAlarm, transferLeadership } = this.#options;
    logger.log("error", "found a corrupt record in the store", {
      "local-member-id": memberId.toString(16),
      error: error.message,
      "others-can-go-on": this.#othersHaveQuorum(),
    });
    const alarm = { memberId, type: "corrupt" } as const;
    for (let wasRaised = false; !this.#othersHaveQuorum(); await sleep(clock, pollMs, signal)) {
      // An operator who disarms the alarm wants to go on with this data, until the next scrub finds the row again.
      if (signal.aborted || (wasRaised && !machine.alarms.has(alarm))) return;
      if (!machine.alarms.has(alarm)) {
        await proposeAlarm(alarm, true).catch((cause: unknown) => {
          logger.log("warn", "failed to raise the CORRUPT alarm; retrying", { error: String(cause) });
        });
      }
      wasRaised = machine.alarms.has(alarm);
    }
    await transferLeadership();
    this.#stop(error.message, error);
  }

  #stop(reason: string, cause?: Error): void {
    this.#options.onFailed(new CorruptStoreError(`this member's store is corrupt: ${reason}`, { cause }));
  }

  /** Whether the other voters that are connected, and not known to be corrupt, form a quorum. */
  #othersHaveQuorum(): boolean {
    const { machine, memberId, transport } = this.#options;
    const voters = machine.members.list().filter(({ isLearner }) => !isLearner);
    const isWorking = (id: bigint): boolean =>
      transport.connectedMs(id) !== undefined && !machine.alarms.has({ memberId: id, type: "corrupt" });
    return voters.filter(({ id }) => id !== memberId && isWorking(id)).length > voters.length / 2;
  }
}
