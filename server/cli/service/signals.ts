// What signals mean to a command that runs a program: the first one that ends programs begins the orderly end, a second one
// hurries that up, and all others are for the program alone.
import type { Program } from "./program.ts";

const ending = ["SIGTERM", "SIGINT", "SIGQUIT"] as const;
const others = ["SIGHUP", "SIGUSR1", "SIGUSR2"] as const;

export class StopOrders implements Disposable {
  readonly #stopping = new AbortController();
  readonly #hurrying = new AbortController();
  readonly #undo: (() => void)[] = [];
  /** The last one that the program has not heard of. */
  #held: NodeJS.Signals | undefined;
  #program: Program | undefined;

  constructor() {
    for (const name of ending) this.#on(name, () => this.#onEnding(name));
  }

  /** Aborts with the first. */
  get stop(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Aborts with the second. */
  get hurry(): AbortSignal {
    return this.#hurrying.signal;
  }

  /** The program hears of everything that does not ask for its end. */
  passOthersTo(program: Program): void {
    for (const name of others) this.#on(name, () => program.signal(name));
  }

  /** The program hears of what was held back, and from now on of everything. */
  passAllTo(program: Program): void {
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
