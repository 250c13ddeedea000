// Signal handling for `service run`. The first termination signal starts the drain, and a second one skips the drain
// delay. SIGHUP, SIGUSR1 and SIGUSR2 are forwarded to the program.
import type { Program } from "./program.ts";

const ending = ["SIGTERM", "SIGINT", "SIGQUIT"] as const;
const others = ["SIGHUP", "SIGUSR1", "SIGUSR2"] as const;

export class SignalForwarder implements Disposable {
  readonly #stopping = new AbortController();
  readonly #hurrying = new AbortController();
  readonly #undo: (() => void)[] = [];
  /** The last termination signal that has not been forwarded yet. */
  #held: NodeJS.Signals | undefined;
  #program: Program | undefined;

  constructor() {
    for (const name of ending) this.#on(name, () => this.#onEnding(name));
  }

  /** Aborts on the first termination signal. */
  get stop(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Aborts on the second termination signal. */
  get hurry(): AbortSignal {
    return this.#hurrying.signal;
  }

  /** Forwards the non-terminating signals to the program. */
  forwardOthersTo(program: Program): void {
    for (const name of others) this.#on(name, () => program.signal(name));
  }

  /** Forwards the pending termination signal and all later ones to the program. */
  forwardAllTo(program: Program): void {
    this.#program = program;
    if (this.#held !== undefined) program.signal(this.#held);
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
    if (this.#program !== undefined) this.#program.signal(name);
    else if (this.stop.aborted) this.#hurrying.abort();
    else this.#stopping.abort();
  }
}
