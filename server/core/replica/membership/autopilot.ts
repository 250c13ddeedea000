// The leader's automatic membership changes: promotes members that joined with `--join`, removes dead members if that
// is enabled, and deletes obsolete records. Each decision depends only on replicated state and on what this leader has
// observed in its own term, so it is safe to crash at any step.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { repeat } from "../../../../lib/time/timers.ts";
import { systemUser } from "../../state/auth/auth-command.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import type { MembershipCommand } from "../../state/command.ts";
import { StateError } from "../../state/errors.ts";
import { ReplicaError } from "../errors.ts";
import type { Replica } from "../replica.ts";
import type { Transport } from "../transport.ts";
import {
  configuredSize,
  credentialPrefix,
  joinerPrefix,
  joinerSetting,
  memberIdOfSetting,
  putSetting,
  raiseSize,
} from "./records.ts";

export interface AutopilotOptions {
  readonly replica: Replica;
  readonly transport: Pick<Transport, "connectedMs">;
  readonly intervalMs: number;
  readonly electionTimeoutMs: number;
  /** How long a member must be unreachable before it is removed; 0 or undefined for never. */
  readonly autoRemoveAfterMs?: number | undefined;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly onFailed: (error: unknown) => void;
}

/** How long the records of an interrupted join are kept. */
const pendingJoinMs = 600_000;

export class Autopilot {
  readonly #options: AutopilotOptions;
  #timer: Timer | undefined;
  #term = 0;
  /** By member ID, including those of interrupted joins. Counted in ticks, so that a pause of the leader adds nothing. */
  #unreachableMs = new Map<bigint, number>();
  /**
   * The commit index at each tick of the last half election timeout, oldest first. A learner that has reached the oldest
   * keeps up with the writes: its acknowledgements lag by a round trip, which may be longer than one tick.
   */
  #commits: number[] = [];
  #isBusy = false;

  constructor(options: AutopilotOptions) {
    this.#options = options;
  }

  start(): void {
    this.#timer = repeat(this.#options.clock, this.#options.intervalMs, () => this.#tick());
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** How long this leader has been without a connection to a member. 0 on other members. */
  unreachableMs(id: bigint): number {
    const { replica, transport } = this.#options;
    const { role, term } = replica.roleState;
    if (role !== "leader" || term !== this.#term || id === replica.memberId) return 0;
    return transport.connectedMs(id) === undefined ? (this.#unreachableMs.get(id) ?? 0) : 0;
  }

  #isConnected(id: bigint): boolean {
    const { replica, transport } = this.#options;
    return id === replica.memberId || transport.connectedMs(id) !== undefined;
  }

  /** Runs `work` unless another automatic change is in progress, in which case it resolves to undefined. */
  async exclusively<T>(work: () => Promise<T>): Promise<T | undefined> {
    if (this.#isBusy) return undefined;
    this.#isBusy = true;
    try {
      return await work();
    } finally {
      this.#isBusy = false;
    }
  }

  /**
   * Proposes a change if this member still leads and `isStillValid` holds at the moment when Raft accepts it. All
   * earlier membership changes have been applied by then.
   *
   * @throws ReplicaError StateError
   */
  async change(command: MembershipCommand, isStillValid: () => boolean = () => true): Promise<void> {
    const { replica } = this.#options;
    const { result } = await replica.changeMembership(command, systemUser, () => {
      if (replica.roleState.role !== "leader") throw new ReplicaError("not-leader");
      if (!isStillValid()) throw new ReplicaError("unhealthy");
    });
    if (result.kind === "rejected") throw result.error;
  }

  /** @throws ReplicaError StateError */
  async remove({ id, name }: Member, reason: string, isStillValid: () => boolean): Promise<void> {
    await this.change({ kind: "member-remove", id }, isStillValid);
    this.#options.logger.log("warn", "removed a member", {
      audit: "member.auto-remove",
      outcome: "success",
      member: id.toString(16),
      name,
      reason,
    });
  }

  #tick(): void {
    const { replica, transport, intervalMs, electionTimeoutMs, logger, onFailed } = this.#options;
    const { machine, roleState } = replica;
    if (roleState.role !== "leader" || machine.appliedTerm !== roleState.term) return;
    const ids = [...machine.members.list().map(({ id }) => id), ...this.#records().map(memberIdOfSetting)];
    const unreachable = ids.filter((id) => id !== replica.memberId && transport.connectedMs(id) === undefined);
    this.#unreachableMs = new Map(unreachable.map((id) => [id, this.unreachableMs(id) + intervalMs]));
    if (roleState.term !== this.#term) this.#commits = [];
    const target = this.#commits[0] ?? Number.POSITIVE_INFINITY;
    this.#term = roleState.term;
    const { commit, progress } = replica.raftStatus();
    this.#commits = [...this.#commits, commit].slice(-Math.ceil(electionTimeoutMs / 2 / intervalMs));
    const caughtUp = progress.filter(({ match }) => match >= target).map(({ id }) => id);
    this.exclusively(async () => {
      await this.#promote(caughtUp);
      await this.#removeDeadMember();
      await this.#deleteObsoleteRecords();
    }).catch((error: unknown) => {
      if (!(error instanceof ReplicaError || error instanceof StateError)) onFailed(error);
      else if (!error.code.startsWith("stopped"))
        logger.log("warn", "failed to change the membership automatically; retrying", { error: error.code });
    });
  }

  async #promote(caughtUp: readonly bigint[]): Promise<void> {
    const { replica, logger } = this.#options;
    const { members, settings } = replica.machine;
    const isConnected = (id: bigint): boolean => this.#isConnected(id);
    for (const { id, name, isLearner } of members.list()) {
      if (!isLearner || settings.get(joinerSetting(id)) === undefined) continue;
      // A member publishes its name once it has applied the log and serves clients.
      if (name === "" || !caughtUp.includes(id) || !isConnected(id)) continue;
      // Dead voters are not counted: a member that joins in place of one does not enlarge the cluster.
      await raiseSize(replica, this.#voters().filter((voter) => isConnected(voter.id)).length + 1);
      await this.change({ kind: "member-promote", id }, () => isConnected(id));
      logger.log("info", "promoted a learner that has caught up", { member: id.toString(16), name });
    }
  }

  async #removeDeadMember(): Promise<void> {
    const { replica, autoRemoveAfterMs = 0 } = this.#options;
    const { settings } = replica.machine;
    if (autoRemoveAfterMs === 0) return;
    if (configuredSize(settings) === undefined) await raiseSize(replica, this.#voters().length);
    const isSurplus = ({ id }: Member): boolean =>
      this.unreachableMs(id) >= autoRemoveAfterMs &&
      this.#voters().length > (configuredSize(settings) ?? Number.POSITIVE_INFINITY);
    const dead = this.#voters().find(isSurplus);
    if (dead === undefined) return;
    await this.remove(dead, "it was unreachable for longer than --auto-remove-members-after", () => isSurplus(dead));
  }

  async #deleteObsoleteRecords(): Promise<void> {
    const { replica } = this.#options;
    const { members } = replica.machine;
    for (const name of this.#records()) {
      const id = memberIdOfSetting(name);
      const member = members.get(id);
      const isObsolete =
        member === undefined
          ? members.wasRemoved(id) || this.unreachableMs(id) >= pendingJoinMs
          : name.startsWith(joinerPrefix) && !member.isLearner;
      if (isObsolete) await putSetting(replica, { name, value: undefined });
    }
  }

  #records(): string[] {
    const { settings } = this.#options.replica.machine;
    return [...settings.list(joinerPrefix), ...settings.list(credentialPrefix)].map(([name]) => name);
  }

  #voters(): Member[] {
    return this.#options.replica.machine.members.list().filter(({ isLearner }) => !isLearner);
  }
}
