// Observes a state machine and reports each entry once it is fully applied, including entries applied incrementally.
import type { Principal } from "../../../server/core/state/auth/auth-command.ts";
import type { Command } from "../../../server/core/state/command.ts";
import type { ApplyOutcome } from "../../../server/core/state/outcome.ts";
import type { StateMachine } from "../../../server/core/state/state-machine.ts";

export interface Applied {
  readonly index: number;
  readonly term: number;
  readonly command: Command | undefined;
  readonly author: Principal;
  readonly outcome: ApplyOutcome;
  /** When the entry became visible to readers. */
  readonly atMs: number;
  /** The state machine's indexes and revisions immediately after this entry. */
  readonly state: string;
}

type Begun = Pick<Applied, "index" | "term" | "command" | "author">;

export function observeApplies(machine: StateMachine, nowMs: () => number, report: (applied: Applied) => void): void {
  const stateNow = (): string =>
    `${machine.mvcc.currentRevision}/${machine.mvcc.compactRevision}/${machine.leases.size}`;
  const begin = machine.begin.bind(machine);
  const step = machine.step.bind(machine);
  const stepDeletion = machine.stepDeletion.bind(machine);
  let running: Begun | undefined;
  let deleting: (Begun & Pick<Applied, "atMs" | "state">) | undefined;
  const end = (outcome: ApplyOutcome): void => {
    if (running === undefined) return;
    const begun = running;
    running = undefined;
    report({ ...begun, outcome, atMs: nowMs(), state: stateNow() });
  };
  const beginDeleting = (): void => {
    deleting = running && { ...running, atMs: nowMs(), state: stateNow() };
    running = undefined;
  };
  machine.begin = (index, term, command, author) => {
    running = { index, term, command, author };
    const begun = begin(index, term, command, author);
    if (begun === "deleting") beginDeleting();
    if (typeof begun !== "string") end(begun);
    else if (begun !== "stepping") running = undefined;
    return begun;
  };
  machine.step = () => {
    const outcome = step();
    if (outcome === "deleting") beginDeleting();
    else if (outcome !== undefined) end(outcome);
    return outcome;
  };
  machine.stepDeletion = () => {
    const outcome = stepDeletion();
    if (outcome === undefined || deleting === undefined) return outcome;
    const begun = deleting;
    deleting = undefined;
    report({ ...begun, outcome });
    return outcome;
  };
}
