// Disarms the CORRUPT alarm on the leader once all voters pass the examination that precedes a repair. A scrub alone is
// not enough, because members may differ although every checksum is valid.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { RoleState } from "../../raft/types.ts";
import type { StateMachine } from "../../state/state-machine.ts";

export interface CorruptAlarmOptions {
  readonly machine: Pick<StateMachine, "alarms" | "members">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly signal: AbortSignal;
  readonly roleState: () => RoleState;
  readonly isReachable: (id: bigint) => boolean;
  /** See `CorruptionChecks.findProblems`. */
  readonly findProblems: () => Promise<ReadonlyMap<bigint, string>>;
  readonly disarm: (memberId: bigint) => Promise<void>;
}

/** The delay before an examination. Each one reads the stores of all members, so they rest most of the time. */
const delay = { minMs: 5000, maxBackoffMs: 60_000, timesDuration: 4 } as const;

export class CorruptAlarm {
  readonly #options: CorruptAlarmOptions;
  #isWatching = false;

  constructor(options: CorruptAlarmOptions) {
    this.#options = options;
  }

  /** Call at startup and whenever the alarms may have changed. Runs while a CORRUPT alarm is raised, and never rejects. */
  async watch(): Promise<void> {
    const { machine, clock, logger, signal, roleState } = this.#options;
    if (this.#isWatching) return;
    this.#isWatching = true;
    let backoffMs: number = delay.minMs;
    while (!signal.aborted && machine.alarms.isRaised("corrupt")) {
      await sleepUnref(clock, backoffMs, signal);
      if (signal.aborted || roleState().role !== "leader" || !machine.alarms.isRaised("corrupt")) continue;
      const startedMs = clock.nowMs();
      await this.#disarmIfHealthy().catch(({ message }: Error) => {
        if (!signal.aborted) logger.log("warn", "failed to disarm the CORRUPT alarm; retrying", { error: message });
      });
      backoffMs = Math.min(2 * backoffMs, delay.maxBackoffMs);
      await sleepUnref(clock, delay.timesDuration * (clock.nowMs() - startedMs), signal);
    }
    this.#isWatching = false;
  }

  /** @throws Error with the reason why an alarm stays. */
  async #disarmIfHealthy(): Promise<void> {
    const { machine, roleState, isReachable, findProblems, disarm } = this.#options;
    const { term } = roleState();
    const alarmed = this.#alarmedIds();
    this.#checkMembers([], (id) => (isReachable(id) ? "" : "it is unreachable"));
    const problems = await findProblems();
    const problemOf = (id: bigint): string => problems.get(id) ?? "it was not examined";
    // An alarm for no known member may be about a learner.
    this.#checkMembers(alarmed.includes(0n) ? [...problems.keys()] : [], problemOf);
    if (roleState().term !== term || roleState().role !== "leader") throw new Error("the leader has changed");
    if (this.#alarmedIds().some((id) => !alarmed.includes(id))) throw new Error("another alarm was raised meanwhile");
    // In one batch, or a member whose alarm is still raised would stop because the others have a quorum again.
    await Promise.all(alarmed.filter((id) => !machine.members.get(id) || problemOf(id) === "").map(disarm));
    this.#checkMembers(alarmed, problemOf);
  }

  /** @throws Error that names each voter, and each of these learners, that has a problem. */
  #checkMembers(learners: readonly bigint[], problemOf: (id: bigint) => string): void {
    const members = this.#options.machine.members.list();
    const failed = members.filter(({ id, isLearner }) => (!isLearner || learners.includes(id)) && problemOf(id) !== "");
    if (failed.length > 0) throw new Error(failed.map(({ id }) => `${id.toString(16)}: ${problemOf(id)}`).join(", "));
  }

  #alarmedIds(): bigint[] {
    return this.#options.machine.alarms.list().flatMap(({ memberId, type }) => (type === "corrupt" ? [memberId] : []));
  }
}
