// Proposes membership changes, and applies committed ones to the member list, Raft and the transport.

import { assert } from "../../../../lib/assert.ts";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import { decodeConfChange, encodeConfChange } from "../../raft/conf-change-codec.ts";
import type { ProposeOutcome, RawNode } from "../../raft/raw-node.ts";
import type { ConfState, Entry, RoleState } from "../../raft/types.ts";
import { type Principal, systemUser } from "../../state/auth/auth-command.ts";
import type { Command, MembershipCommand } from "../../state/command.ts";
import { decodeEnvelope, encodeInternalCommand, type ProposalId } from "../../state/command-codec.ts";
import type { ApplyOutcome } from "../../state/outcome.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import type { PeerAddress, Transport } from "../transport.ts";
import { checkLearnerReady, checkReconfiguration, confChangeOf } from "./checks.ts";
import { encodeConfState } from "./conf-state-codec.ts";

export interface MembershipChangesOptions {
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly node: Pick<RawNode, "proposeConfChange" | "applyConfChange" | "status">;
  readonly transport: Pick<Transport, "connectedMs" | "setPeers">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly timeoutMs: number;
  readonly isStrict: boolean;
  /** Raft configuration at the applied index. */
  readonly confState: ConfState;
  readonly nextId: () => ProposalId;
  /** Peer addresses to use while the member list is empty. */
  readonly initialPeers: readonly PeerAddress[];
  readonly admit: (command: Command, sizeBytes: number) => void;
  readonly awaitOutcome: (id: ProposalId, command: Command, outcome: ProposeOutcome) => Promise<ApplyOutcome>;
}

/** Delay before retrying a change while another one is in flight. */
const retryMs = 50;

export class MembershipChanges {
  readonly #options: MembershipChangesOptions;
  #confState: ConfState;
  #leader: bigint | undefined;

  constructor(options: MembershipChangesOptions) {
    this.#options = options;
    this.#confState = options.confState;
  }

  /** Raft configuration at the applied index. */
  get confState(): ConfState {
    return this.#confState;
  }

  /** Whether this member is the only voter. */
  get isSoleVoter(): boolean {
    const { voters } = this.#confState;
    return voters.length === 1 && voters[0] === this.#options.memberId;
  }

  /** Whether this member is the only voter and there are no learners. */
  get isSingleMember(): boolean {
    return this.isSoleVoter && this.#confState.learners.length === 0;
  }

  /**
   * Proposes a membership change. If another change is in flight, waits for it.
   *
   * @param check Called immediately before each attempt. It cancels the change by throwing.
   * @throws ReplicaError
   */
  async change(command: MembershipCommand, principal: Principal, check?: () => void): Promise<ApplyOutcome> {
    const { clock, machine, memberId: ownId, transport, isStrict } = this.#options;
    checkReconfiguration(command, { ownId, members: machine.members.list(), transport, isStrict });
    const deadlineMs = clock.nowMs() + this.#options.timeoutMs;
    for (;;) {
      check?.();
      const id = this.#options.nextId();
      const context = encodeInternalCommand(id, machine.auth.principalToLog(principal), command);
      const change = confChangeOf(command, context);
      this.#options.admit(command, encodeConfChange(change).length);
      const outcome = this.#options.node.proposeConfChange(change);
      const isBusy =
        outcome.kind === "rejected" &&
        (outcome.reason === "conf-change-in-flight" || outcome.reason === "leader-not-ready");
      if (!isBusy || clock.nowMs() >= deadlineMs) return this.#options.awaitOutcome(id, command, outcome);
      await sleepUnref(clock, retryMs);
    }
  }

  /**
   * Promotes a learner. Call it on the leader, the only member that tracks replication progress. The member that
   * received the client's request has already authorized it.
   * @throws ReplicaError if the learner has not caught up, or the state machine's error if it rejects the change.
   */
  async promote(id: bigint): Promise<void> {
    checkLearnerReady(this.#options.node.status(), id);
    const { result } = await this.change({ kind: "member-promote", id }, systemUser);
    if (result.kind === "rejected") throw result.error;
  }

  /** Applies a `conf-change` entry to the state machine and to Raft. Returns its proposal ID and outcome. */
  apply(entry: Entry): { readonly id: ProposalId; readonly outcome: ApplyOutcome } {
    const { machine, node } = this.#options;
    const change = decodeConfChange(entry.data);
    assert(change !== undefined, () => `entry ${entry.index} is not a configuration change`);
    const { id, principal, command } = decodeEnvelope(change.context);
    const outcome = machine.apply(entry.index, entry.term, command, principal);
    // A change that the state machine rejects is skipped, identically on every member.
    if (outcome.result.kind !== "rejected") this.adopt(node.applyConfChange(entry));
    return { id, outcome };
  }

  /** Switches to the configuration of a change or a snapshot. */
  adopt(confState: ConfState): void {
    this.#confState = confState;
    this.#options.machine.setConfiguration(encodeConfState(confState));
    this.updatePeers();
    this.#options.logger.log("info", "membership changed", {
      voters: confState.voters.map((id) => id.toString(16)),
      learners: confState.learners.map((id) => id.toString(16)),
    });
  }

  onRoleState({ leader }: RoleState): void {
    if (leader === this.#leader) return;
    this.#leader = leader;
    this.updatePeers();
  }

  /** See {@link PeerHandler.isRemoved}. */
  isRemoved(id: bigint): boolean {
    return id !== this.#leader && this.#options.machine.members.wasRemoved(id);
  }

  /** Passes the current peer list to the transport. */
  updatePeers(): void {
    const { machine, memberId, transport, initialPeers } = this.#options;
    const known = machine.members.list();
    const others = (known.length > 0 ? known : initialPeers).filter(({ id }) => id !== memberId);
    transport.setPeers(
      others.map(({ id, peerUrls }) => ({ id, peerUrls })),
      this.#leader,
    );
  }
}
