// Signal handling for commands that run a program. Termination signals are held back until `forwardAllTo`, so that
// `service register` can drain first; a second one skips its drain delay.
import { type Program, terminationSignals } from "./program.ts";

export type SignalTarget = Pick<Program, "forward">;

const others = ["SIGHUP", "SIGUSR1", "SIGUSR2"] as const;

export class SignalForwarder implements Disposable {
  readonly #stopping = new AbortController();
  readonly #forceStopController = new AbortController();
  readonly #undo: (() => void)[] = [];
  /** The last termination signal that has not been forwarded yet. */
  #held: NodeJS.Signals | undefined;
  #program: SignalTarget | undefined;

  constructor() {
    for (const name of terminationSignals) this.#on(name, () => this.#onEnding(name));
  }

  /** Aborts on the first termination signal. */
  get stop(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Aborts on the second termination signal. */
  get forceStop(): AbortSignal {
    return this.#forceStopController.signal;
  }

  /** Forwards the non-terminating signals to the program. */
  forwardOthersTo(program: SignalTarget): void {
    for (const name of others) this.#on(name, () => program.forward(name));
  }

  /** Forwards the pending termination signal and all later ones to the program. */
  forwardAllTo(program: SignalTarget): void {
    this.#program = program;
    if (this.#held !== undefined) program.forward(this.#held);
  }

  [Symbol.dispose](): void {
    for (const undo of this.#undo) undo();
  }

  #on(name: NodeJS.Signals, listener: () => void): void {
    process.on(name, listener);
    this.#undo.push(() => process.off(name, listener));
  }

  #onEnding(name: NodeJS.Signals): void {
    this.#held = name;
    if (this.#program !== undefined) this.#program.forward(name);
    else if (this.stop.aborted) this.#forceStopController.abort();
    else this.#stopping.abort();
  }
}
