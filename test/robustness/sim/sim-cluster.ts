// A simulated cluster with its network, oracle and trace. A scenario adds clients and faults, and runs it.

import { assert } from "../../../lib/assert.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { InitialPeer } from "../../../server/lifecycle/datadir/identity.ts";
import type { Operation } from "../linearizability/operation.ts";
import { ClientConnection } from "./client-connection.ts";
import { announceExit } from "./connection-faults.ts";
import type { FaultProfile } from "./fault-profile.ts";
import { Nemesis } from "./nemesis.ts";
import { Network } from "./network.ts";
import { Oracle } from "./oracle.ts";
import { Scheduler } from "./scheduler.ts";
import { type Extension, SimMember, type SimMemberOptions } from "./sim-member.ts";
import { Trace } from "./trace.ts";
import type { World } from "./world.ts";

/** Counters of one run. */
export interface RunCounts {
  readonly operations: number;
  readonly acknowledgedWrites: number;
  readonly applied: number;
  readonly messages: number;
  readonly watchEvents: number;
  readonly leases: number;
  readonly events: number;
  readonly simulatedMs: number;
  readonly faults: { readonly [kind: string]: number };
  readonly probes: { readonly [probe: string]: number };
  readonly traceHash: number;
}

export interface RunResult {
  readonly failure: string | undefined;
  readonly counts: RunCounts;
}

class Violation extends Error {
  override readonly name = "Violation";
}

export class SimCluster {
  readonly world: World;
  readonly trace: Trace;
  readonly history: Operation[] = [];
  readonly nemesis: Nemesis;
  phase: "bootstrap" | "faults" | "recovery" | "over" = "bootstrap";
  readonly #random: SeededRandom;
  #extend: Extension | undefined;
  #lastId = 0n;
  #failure: Violation | undefined;

  constructor(random: SeededRandom, profile: FaultProfile, onLine?: (line: string) => void) {
    this.#random = random;
    const scheduler = new Scheduler();
    const truth = new Oracle(
      () => scheduler.nowMs,
      this.fail,
      () => this.trace.note("write denied by RBAC"),
    );
    const connection = new ClientConnection({
      scheduler,
      random: random.fork("clients"),
      onOperation: (operation) => {
        this.history.push(operation);
        this.trace.onOperation(operation);
      },
      onSerializableRead: (operation) => this.trace.onSerializableRead(operation),
      note: (probe) => this.trace.note(probe),
      onViolation: this.fail,
    });
    const exits = random.fork("exits");
    const onExit = (member: SimMember): void => {
      // The other exits are silent, as when the whole machine fails.
      if (exits.below(3) > 0) announceExit(this.world, exits, member);
    };
    this.world = {
      scheduler,
      profile,
      network: new Network(scheduler, random.fork("network"), profile.network),
      truth,
      connection,
      members: new Map(),
      isFaultPhase: () => this.phase === "faults",
      hooks: { onVote: undefined, onExit },
      note: (probe) => this.trace.note(probe),
    };
    this.trace = new Trace(this.world, this.fail, onLine);
    this.nemesis = new Nemesis({
      world: this.world,
      random: random.fork("nemesis"),
      nextId: () => ++this.#lastId,
      addMember: (id, peers) => this.addMember(id, [], peers),
    });
  }

  /** Records a violation, which ends the run. Only the first one is kept. */
  readonly fail = (what: string, cause?: unknown): void => {
    const detail =
      cause instanceof Error ? `: ${cause.stack ?? cause.message}` : cause === undefined ? "" : `: ${cause}`;
    this.#failure ??= new Violation(`${what}${detail}`);
  };

  /** Runs a scenario, and returns the first violation. */
  async run(scenario: () => Promise<void>): Promise<string | undefined> {
    const onRejection = (error: unknown): void => this.fail("unhandled rejection", error);
    process.on("unhandledRejection", onRejection);
    try {
      await scenario();
    } catch (error) {
      if (!(error instanceof Violation)) this.fail("the run failed", error);
    } finally {
      // Unhandled rejections are reported at the end of the event loop turn.
      await new Promise((resolve) => setImmediate(resolve));
      process.off("unhandledRejection", onRejection);
      this.phase = "over";
    }
    return this.#failure?.message;
  }

  /** Starts the voters, each with `extend`, and waits until they serve. That requires all to have registered. */
  async bootstrap(extend?: Extension): Promise<void> {
    const { profile, members } = this.world;
    this.#extend = extend;
    const ids = Array.from({ length: profile.voters }, () => ++this.#lastId);
    for (const id of ids) this.addMember(id, ids, []);
    await this.until(60_000, () => [...members.values()].every(({ life }) => life?.isServing === true));
  }

  addMember(
    id: bigint,
    initialIds: readonly bigint[],
    peers: readonly InitialPeer[],
    installed?: SimMemberOptions["installed"],
  ): SimMember {
    const { members, scheduler, network, profile } = this.world;
    assert(!members.has(id), `member ${id} was added twice: its disk would be lost`);
    const member = new SimMember({
      id,
      initialIds,
      peers,
      installed,
      extend: this.#extend,
      scheduler,
      network,
      profile,
      random: this.#random.fork(`member ${id}`),
      observer: this.trace,
      endpoint: (other) => members.get(other)?.life?.endpoint,
    });
    members.set(id, member);
    member.start();
    return member;
  }

  /** Runs the simulation until `isDone`, for at most `forMs`. */
  async until(forMs: number, isDone: () => boolean): Promise<void> {
    const { scheduler } = this.world;
    await scheduler.run(scheduler.nowMs + forMs, () => this.#failure !== undefined || isDone());
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Runs the simulation until `work` settles, for at most `forMs`. */
  async finish<T>(work: Promise<T>, forMs = 600_000): Promise<T> {
    let isDone = false;
    const watched = work.finally(() => (isDone = true));
    watched.catch(() => undefined);
    await this.until(forMs, () => isDone);
    if (!isDone) throw new Error("the simulation did not finish");
    return watched;
  }

  /** The counters of the run. Those of clients are zero unless they used `world.connection`. */
  counts(): RunCounts {
    const { connection, truth, network, scheduler } = this.world;
    const { lost, doubled, late } = network;
    const faults = { "message lost": lost, "message doubled": doubled, "message late": late };
    return {
      operations: connection.asked,
      acknowledgedWrites: connection.acknowledgedWrites,
      applied: truth.appliedCount,
      messages: this.trace.messages,
      watchEvents: 0,
      leases: 0,
      events: scheduler.eventCount,
      simulatedMs: scheduler.nowMs,
      faults: { ...faults, ...Object.fromEntries(this.nemesis.counts) },
      probes: Object.fromEntries(this.trace.probes.counts),
      traceHash: this.trace.traceHash,
    };
  }
}
