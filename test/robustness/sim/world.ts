// The shared state of a simulation: scheduler, members, network, oracle and trace.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { ClientConnection } from "./client-connection.ts";
import type { FaultProfile } from "./fault-profile.ts";
import type { Network } from "./network.ts";
import type { Oracle } from "./oracle.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimMember } from "./sim-member.ts";

export interface World {
  readonly scheduler: Scheduler;
  readonly profile: FaultProfile;
  readonly network: Network;
  readonly truth: Oracle;
  readonly connection: ClientConnection;
  /** All members by ID, including removed ones. */
  readonly members: Map<bigint, SimMember>;
  /** True during the fault phase, while clients run and faults are injected. */
  readonly isFaultPhase: () => boolean;
  readonly hooks: {
    /** Called synchronously when a member sends a vote. */
    onVote: ((voter: SimMember) => void) | undefined;
    /** Called when a member's process has exited. */
    readonly onExit: (member: SimMember) => void;
  };
  /** Set in the join scenario, where the cluster must heal without membership commands. */
  joinScenario?: { supervise(): void; missing(): string | undefined; probe(): Promise<void> };
  /** Records a probe hit. */
  readonly note: (probe: string) => void;
}

/** Returns the members that are serving clients. */
export function serving(world: World): readonly SimMember[] {
  return [...world.members.values()].filter(({ life }) => life?.isServing === true);
}

/** Members whose process runs. */
export function running(world: World): readonly SimMember[] {
  return [...world.members.values()].filter(({ isUp }) => isUp);
}

/** Returns the member that considers itself leader in the highest term. */
export function leaderOf(world: World): SimMember | undefined {
  let leader: SimMember | undefined;
  let highest = -1;
  for (const member of world.members.values()) {
    const state = member.core?.replica.roleState;
    if (state?.role !== "leader" || state.term <= highest) continue;
    leader = member;
    highest = state.term;
  }
  return leader;
}

export function pick<T>(random: SeededRandom, choices: readonly T[]): T {
  return choices[random.below(choices.length)] as T;
}
