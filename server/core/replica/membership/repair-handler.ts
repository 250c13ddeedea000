// Decides on the leader whether a corrupt member may set its data aside and rejoin. The grant is a cluster setting, so
// a new leader honors it and its limits.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import type { Replica } from "../replica.ts";
import type { Transport } from "../transport.ts";
import type { NewMemberResponse, RepairRequest } from "./join-protocol.ts";
import { areSameUrls } from "./peer-urls.ts";
import { joinerPrefix, memberIdOfSetting, putSetting, type Repair, repairsOf, repairsSetting } from "./records.ts";

export interface RepairHandlerOptions {
  readonly replica: Replica;
  readonly transport: Pick<Transport, "connectedMs">;
  /** See `Autopilot.unreachableMs`. */
  readonly unreachableMs: (id: bigint) => number;
  readonly maxLearners: number;
  /** Returns the bytes in use in this member's store. */
  readonly storeBytes: () => number;
  readonly randomId: () => bigint;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly logger: StructuredLogger;
}

/** Removing a member needs a quorum without it. */
export const minRepairVoters = 3;
/** Each repair may cause an election, which extends all leases, and a disk that keeps failing needs an operator. */
const rateLimit = { repairs: 3, periodMs: 60 * 60_000 } as const;
const maxRecords = 10;
const maxNameLength = 100;
/** A member that asks again later needs a new examination. */
const grantValidMs = 60_000;
/** A member that has made no progress with its repair or join for this long no longer delays other repairs. */
const abandonedMs = 10 * 60_000;
/** The delay after a failed examination. Each one reads the stores of all members, so they rest most of the time. */
const retry = { minMs: 5000, timesDuration: 4 } as const;
/** For the WAL, and for the reserve that loading a snapshot leaves. */
const extraBytes = 256 * 2 ** 20;

/** The received snapshot and the new store exist beside the old data. */
export const bytesForRejoin = (storeBytes: number): number => 2 * storeBytes + extraBytes;

const mebibytes = (bytes: number): string => `${Math.ceil(bytes / 2 ** 20)} MiB`;

export class RepairHandler {
  readonly #options: RepairHandlerOptions;
  /** The status of the examination in progress, or of one that has just failed. */
  #examination: string | undefined;

  constructor(options: RepairHandlerOptions) {
    this.#options = options;
  }

  /**
   * Call it for an authenticated request, after a read barrier. The member repeats its request until it is granted.
   *
   * @throws ReplicaError
   */
  async handle({ memberId, peerUrls, freeBytes }: RepairRequest): Promise<NewMemberResponse> {
    const { replica, transport, storeBytes } = this.#options;
    const { members, settings } = replica.machine;
    const member = members.get(memberId);
    if (member === undefined || member.isLearner) return { kind: "rejected", reason: "it is not a voting member" };
    if (!areSameUrls(member.peerUrls, peerUrls))
      return { kind: "rejected", reason: `its registered peer URLs are ${member.peerUrls.join()}` };
    if (this.#voters().length < minRepairVoters)
      return { kind: "rejected", reason: `the cluster has fewer than ${minRepairVoters} voting members` };
    if (transport.connectedMs(memberId) !== undefined || memberId === replica.memberId)
      return { kind: "wait", reason: "the leader is still connected to the member" };
    // The member has stopped, so its alarm would only block the writes of the others.
    await replica.maintenance.disarmCorruptAlarm(memberId);
    const requiredBytes = bytesForRejoin(storeBytes());
    if (freeBytes < requiredBytes) {
      const reason = `it needs ${mebibytes(requiredBytes)} of free disk space, but has ${mebibytes(freeBytes)}`;
      return { kind: "wait", reason };
    }
    const obstacle = this.#findObstacle(member);
    if (obstacle !== undefined) return { kind: "wait", reason: obstacle };
    const last = repairsOf(settings).at(-1);
    if (last?.memberId === memberId.toString(16) && this.#ageMs(last) < grantValidMs) return { kind: "granted" };
    if (this.#examination === undefined) void this.#examine(member);
    return { kind: "wait", reason: this.#examination ?? "" };
  }

  /** Returns the reason why no repair of this member may begin now, if any. */
  #findObstacle({ id }: Member): string | undefined {
    const { replica, transport, maxLearners, unreachableMs } = this.#options;
    const { members, settings } = replica.machine;
    const earlier = repairsOf(settings).filter(({ memberId }) => memberId !== id.toString(16));
    const last = earlier.at(-1);
    const granted = last && this.#ageMs(last) < abandonedMs ? members.get(BigInt(`0x${last.memberId}`)) : undefined;
    const isGranted = granted && granted.id !== replica.memberId && transport.connectedMs(granted.id) === undefined;
    const joiners = settings.list(joinerPrefix).map(([name]) => memberIdOfSetting(name));
    if (isGranted || joiners.some((joiner) => unreachableMs(joiner) < abandonedMs))
      return "another member is being repaired or is joining";
    // A join evicts a learner that has abandoned its own.
    if (members.list().filter((member) => member.isLearner && !joiners.includes(member.id)).length >= maxLearners)
      return `the cluster has reached --max-learners=${maxLearners}; promote or remove a learner, or raise the limit`;
    if (earlier.filter((repair) => this.#ageMs(repair) < rateLimit.periodMs).length >= rateLimit.repairs)
      return `the cluster has had ${rateLimit.repairs} repairs within an hour; check the disks`;
    return undefined;
  }

  async #examine(member: Member): Promise<void> {
    const { clock, signal } = this.#options;
    this.#examination = "the other members are verifying their data";
    const startedMs = clock.nowMs();
    const problem = await this.#grantIfHealthy(member).catch((error: Error) => error.message);
    if (problem !== undefined) {
      this.#examination = `the other members failed to verify their data: ${problem}`;
      await sleepUnref(clock, Math.max(retry.minMs, retry.timesDuration * (clock.nowMs() - startedMs)), signal);
    }
    this.#examination = undefined;
  }

  /** Returns the reason for not granting the repair, if any. */
  async #grantIfHealthy(member: Member): Promise<string | undefined> {
    const { replica, randomId, logger } = this.#options;
    const { settings } = replica.machine;
    const { term } = replica.roleState;
    const problems = await replica.maintenance.checks.findProblems(randomId());
    const voters = this.#voters();
    const healthy = voters.filter(({ id }) => id !== member.id && problems.get(id) === "");
    // The leader must be healthy, because it sends the snapshot.
    if (healthy.length <= voters.length / 2 || problems.get(replica.memberId) !== "") {
      const failed = [...problems].filter(([id, problem]) => id !== member.id && problem !== "");
      return failed.map(([id, problem]) => `${id.toString(16)}: ${problem}`).join(", ");
    }
    // This alarm means that members differed without a majority. They now agree, apart from the one that has stopped.
    if (healthy.length === voters.length - 1) await replica.maintenance.disarmCorruptAlarm(0n);
    const obstacle = replica.roleState.term === term ? this.#findObstacle(member) : "the leader has changed";
    if (obstacle !== undefined) return obstacle;
    const memberId = member.id.toString(16);
    const repair = { memberId, name: member.name.slice(0, maxNameLength), atMs: replica.wallMs() };
    const repairs = [...repairsOf(settings).filter((each) => each.memberId !== memberId), repair];
    const value = JSON.stringify(repairs.slice(-maxRecords));
    await putSetting(replica, { name: repairsSetting, value, expected: { value: settings.get(repairsSetting) } });
    if (settings.get(repairsSetting) !== value) return "another repair was granted first";
    const fields = { audit: "member.repair", outcome: "success", member: memberId, name: member.name };
    logger.log("warn", "granted the repair of a corrupt member; its disk may be failing", fields);
    return undefined;
  }

  #ageMs({ atMs }: Repair): number {
    // The clocks of successive leaders may differ.
    return Math.abs(this.#options.replica.wallMs() - atMs);
  }

  #voters(): Member[] {
    return this.#options.replica.machine.members.list().filter(({ isLearner }) => !isLearner);
  }
}
