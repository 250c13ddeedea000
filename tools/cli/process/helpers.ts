// Two small shell processes that do what Node.js cannot: act after this process was killed, and tell who else
// received a signal.
import { type ChildProcess, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { scriptBeside } from "../../../lib/process/system-thread.ts";
import type { PendingTreeId, TreeId } from "./process-tree.ts";

/** A program that the watchdog stops if this process dies. */
export interface Guarded {
  id: TreeId | PendingTreeId;
  /** Time between SIGTERM and SIGKILL. */
  readonly killAfterMs: number;
  /** Whether the program already has a termination signal. A second one would cut its shutdown short. */
  isStopping: boolean;
}

/** Each input line lists the running programs. EOF occurs however this process exits. */
const watchdogScript = `
trap '' HUP INT QUIT TERM
while read -r line; do programs=$line; done
[ "\${programs:-[]}" = "[]" ] || exec "$0" "$1" "$programs"
`;

const worker = fileURLToPath(scriptBeside(import.meta.url, "watchdog-worker"));

function detachFromEventLoop(child: ChildProcess): void {
  child.unref();
  // A write fails if the shell has exited, which its own events report.
  (child.stdin as Socket).unref().on("error", () => undefined);
}

/** Stops the running programs if this process dies. One shell serves all of them. */
class Watchdog {
  readonly programs = new Set<Guarded>();
  #shell: ChildProcess | undefined;

  /** Call it before starting a program, so that the program never runs without it. */
  start(warn: (text: string) => void): void {
    if (this.#shell !== undefined) return;
    const args = ["-c", watchdogScript, process.execPath, worker];
    const shell = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"], env: {} });
    this.#shell = shell;
    shell.once("exit", () => (this.#shell = undefined));
    shell.on("error", ({ message }) =>
      warn(`failed to start the watchdog: ${message}; the program will keep running if this command is killed`),
    );
    detachFromEventLoop(shell);
  }

  /** Call it after each change of {@link programs}. */
  update(): void {
    this.#shell?.stdin?.write(`${JSON.stringify([...this.programs])}\n`);
  }
}

export const watchdog = new Watchdog();

/** Prints the signals that it receives, and an empty line for each input line. A signal interrupts `read`. */
const witnessScript = `
for name in HUP INT QUIT TERM USR1 USR2; do trap "echo SIG$name; interrupted=1" $name; done
while interrupted=; do
  if read -r _; then echo; elif [ -z "$interrupted" ]; then exit; fi
done
`;

/**
 * A shell in our process group that reports the signals it gets. If it got one too, the signal went to the whole group,
 * as Ctrl-C does, so a program in that group already has it and it must not be forwarded.
 */
export class SignalWitness {
  readonly #shell = spawn("/bin/sh", ["-c", witnessScript], { stdio: ["pipe", "pipe", "ignore"], env: {} });
  readonly #received = new Set<string>();
  readonly #queries: (() => void)[] = [];
  #isGone = false;

  constructor() {
    const onExit = (): void => {
      this.#isGone = true;
      for (const respond of this.#queries.splice(0)) respond();
    };
    detachFromEventLoop(this.#shell.on("error", onExit).on("close", onExit));
    createInterface({ input: this.#shell.stdout }).on("line", (line) =>
      line === "" ? this.#queries.shift()?.() : this.#received.add(line),
    );
  }

  /** Whether the group has received the signal since the last call without `peek`. */
  async hasReceived(name: NodeJS.Signals, { peek = false } = {}): Promise<boolean> {
    if (!this.#isGone) {
      this.#shell.stdin.write("\n");
      await new Promise<void>((resolve) => this.#queries.push(resolve));
    }
    return peek ? this.#received.has(name) : this.#received.delete(name);
  }

  close(): void {
    this.#shell.stdin.end();
  }
}
