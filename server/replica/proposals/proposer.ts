// Assigns a proposal ID to a command, encodes it, runs admission control and passes it to the route.
import type { Principal } from "../../state/auth/auth-command.ts";
import type { AuthStore } from "../../state/auth/auth-store.ts";
import type { Command } from "../../state/command.ts";
import { encodeInternalCommand, encodeWireCommand, type ProposalId } from "../../state/command-codec.ts";
import { ReplicaError } from "../errors.ts";
import type { InternalCommand, WireCommand } from "../options.ts";
import type { ProposalRoute } from "./route.ts";
import type { OutcomeWaiter } from "./table.ts";

export interface ProposerOptions {
  readonly auth: AuthStore;
  readonly nextId: () => ProposalId;
  /** @throws ReplicaError if the command cannot be accepted now. */
  readonly admit: (command: Command, sizeBytes: number) => void;
  readonly route: ProposalRoute;
}

export class Proposer {
  readonly #options: ProposerOptions;

  constructor(options: ProposerOptions) {
    this.#options = options;
  }

  /** @param request The wire bytes that `command` was decoded from. */
  submit(command: WireCommand, request: Uint8Array, author: Principal, waiter: OutcomeWaiter): void {
    const { auth, nextId } = this.#options;
    const id = nextId();
    this.#propose(id, command, encodeWireCommand(id, auth.principalToLog(author), command.kind, request), waiter);
  }

  submitInternal(command: InternalCommand, author: Principal, waiter: OutcomeWaiter): void {
    const { auth, nextId } = this.#options;
    const id = nextId();
    this.#propose(id, command, encodeInternalCommand(id, auth.principalToLog(author), command), waiter);
  }

  #propose(id: ProposalId, command: Command, data: Uint8Array, waiter: OutcomeWaiter): void {
    try {
      this.#options.admit(command, data.length);
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      waiter.onFailure(error);
      return;
    }
    this.#options.route.propose(id, command, data, waiter);
  }
}
