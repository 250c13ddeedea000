// Runs the programs and shell commands of all client commands. A program is a tree of processes: signals reach all of
// them, and it has ended only when all of them have. See "Child processes" in ../DESIGN.md.
import { type ChildProcess, type StdioOptions, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { constants } from "node:os";
import type { Timer } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { CommandError } from "../client/command-error.ts";
import type { Environment } from "../client/flag-values.ts";
import { aborted } from "../client/until-signal.ts";
import { type Guarded, SignalWitness, watchdog } from "./helpers.ts";
import { hasProcessTable, ProcessTree, type ProgramTree, readProcess, waitUntilEmpty } from "./process-tree.ts";

export const terminationSignals: readonly NodeJS.Signals[] = ["SIGTERM", "SIGINT", "SIGQUIT"];

export interface ProgramOptions {
  /** The complete environment; see `programEnvironment`. */
  readonly environment: Environment;
  /** Time from a termination signal to SIGKILL. */
  readonly stopTimeoutMs: number;
  /** The same if this process is killed. Default: 5 s. */
  readonly orphanTimeoutMs?: number;
  /**
   * What happens to the other processes when the first one exits by itself. After a termination signal, they are always
   * awaited.
   */
  readonly leftovers: "await" | "stop" | "leave";
  /** Whether the program may use our controlling terminal, whose signals then reach it directly. Default: true. */
  readonly sharesTerminal?: boolean;
  /** Whether the program is a command line for /bin/sh, or for cmd.exe on Windows. Default: false. */
  readonly shell?: boolean;
  /** Default: ours. */
  readonly stdio?: StdioOptions;
  readonly warn: (text: string) => void;
}

const defaultOrphanTimeoutMs = 5000;
const isWindows = process.platform === "win32";

/** The running programs that have a session of their own, and therefore do not receive the terminal's signals. */
const detached = new Set<ProgramTree>();

function onSuspend(): void {
  // The kernel discards SIGTSTP for a process group whose parent is in another session.
  for (const tree of detached) tree.signal("SIGSTOP");
  process.off("SIGTSTP", onSuspend);
  // Returns when this process continues.
  process.kill(process.pid, "SIGTSTP");
  process.on("SIGTSTP", onSuspend);
  for (const tree of detached) tree.signal("SIGCONT");
}

/** Makes Ctrl-Z suspend `tree` with this process, until the returned function is called. */
function suspendTogether(tree: ProgramTree): () => void {
  if (detached.add(tree).size === 1) process.on("SIGTSTP", onSuspend);
  return () => {
    detached.delete(tree);
    if (detached.size === 0) process.off("SIGTSTP", onSuspend);
  };
}

type Witness = Pick<SignalWitness, "hasReceived" | "close">;

interface Spawned {
  readonly child: ChildProcess;
  readonly guarded: Guarded;
  readonly tree: ProgramTree;
  /** Set if the program shares our terminal. */
  readonly witness: Witness | undefined;
}

function guard(id: Guarded["id"], { orphanTimeoutMs = defaultOrphanTimeoutMs }: ProgramOptions): Guarded {
  const guarded = { id, killAfterMs: orphanTimeoutMs, isStopping: false };
  watchdog.programs.add(guarded);
  watchdog.update();
  return guarded;
}

function unguard(guarded: Guarded): void {
  watchdog.programs.delete(guarded);
  watchdog.update();
}

async function spawnOnPosix(file: string, args: readonly string[], options: ProgramOptions): Promise<Spawned> {
  const { environment, sharesTerminal = true, stdio = "inherit", shell = false } = options;
  watchdog.start(options.warn);
  // Node.js creates a process group only together with a session, which has no controlling terminal.
  const self = sharesTerminal && hasProcessTable ? readProcess("self") : undefined;
  const witness = self?.hasTerminal ? new SignalWitness() : undefined;
  const marker = `_QUORATE_PROGRAM_${randomBytes(8).toString("hex")}`;
  // This process may be killed before it can report the program's process ID.
  const guarded = guard({ marker, sharesSession: witness !== undefined }, options);
  try {
    const child = spawn(file, args, {
      stdio,
      shell,
      detached: witness === undefined,
      env: { ...environment, [marker]: "1" },
    });
    const { pid } = child;
    if (pid === undefined) throw (await once(child, "error"))[0];
    const shared = witness && { session: self!.session, startTicks: readProcess(pid)?.startTicks ?? 0, marker };
    const id = shared ? { pid, shared } : { pid };
    guarded.id = id;
    watchdog.update();
    return { child, guarded, tree: new ProcessTree(id), witness };
  } catch (error) {
    unguard(guarded);
    witness?.close();
    throw error;
  }
}

/** On Windows, every signal is an event of the console, such as Ctrl-C, which the program receives too. */
const consoleWitness: Witness = {
  // A caller that peeks has no signal yet. If there is one, it is forwarded later.
  hasReceived: async (_name, { peek = false } = {}) => !peek,
  close: () => undefined,
};

/** The watchdog is not started, because the job object does its work. */
async function spawnOnWindows(file: string, args: readonly string[], options: ProgramOptions): Promise<Spawned> {
  const { environment, stdio = "inherit", shell = false } = options;
  const { spawnInJob } = await import("./system-windows.ts");
  const { child, tree } = await spawnInJob(
    file,
    args,
    { stdio, shell, env: { ...environment } },
    options.leftovers !== "leave",
  );
  return { child, guarded: guard({ pid: child.pid! }, options), tree, witness: consoleWitness };
}

export class Program {
  /** Resolves when the program has ended, with the status of its first process, or 128 plus the signal number. */
  readonly ended: Promise<number>;
  /** Resolves when the first process has exited. */
  readonly exited: Promise<number>;
  /** The first process. */
  readonly child: ChildProcess;
  readonly #options: ProgramOptions;
  readonly #guarded: Guarded;
  readonly #tree: ProgramTree;
  readonly #witness: Witness | undefined;
  readonly #killing = new AbortController();
  readonly #timers: Timer[] = [];
  /** The last termination signal that the program received. */
  #stopSignal: NodeJS.Signals | undefined;
  #hasExited = false;
  #hasEnded = false;

  /** @throws CommandError if the program cannot be started. */
  static async start([file = "", ...args]: readonly string[], options: ProgramOptions): Promise<Program> {
    try {
      return new Program(await (isWindows ? spawnOnWindows : spawnOnPosix)(file, args, options), options);
    } catch (error) {
      // A command line may contain a secret, and the failure of a check or reload is stored in the cluster.
      const name = options.shell ? "the shell" : file;
      throw new CommandError(`failed to run ${name}: ${(error as Error).message}`);
    }
  }

  private constructor({ child, guarded, tree, witness }: Spawned, options: ProgramOptions) {
    this.child = child;
    this.#guarded = guarded;
    this.#witness = witness;
    this.#options = options;
    this.#tree = tree;
    this.exited = new Promise((resolve) => {
      child.once("exit", (code, signal) => resolve(code ?? 128 + constants.signals[signal!]));
      child.on("error", ({ message }) => {
        // The only errors of a running child are signals that may not be sent to it.
        if (child.exitCode === null) return options.warn(`failed to signal the program: ${message}`);
        // On Windows, cross-spawn emits this instead of `exit` if cmd.exe did not find the program.
        options.warn(`failed to run the program: ${message}`);
        resolve(child.exitCode);
      });
    });
    this.ended = this.#supervise();
  }

  /** How the first process failed, in the words of etcdctl; `undefined` if it has not. */
  get failure(): string | undefined {
    const { exitCode, signalCode } = this.child;
    return signalCode !== null ? `signal: ${signalCode}` : exitCode ? `exit status ${exitCode}` : undefined;
  }

  /**
   * Passes on a signal that this process received. A termination signal goes to all processes. Any other goes only to the
   * first, because a server that reloads on SIGHUP would lose its workers to it.
   */
  forward(name: NodeJS.Signals): void {
    const deliver = (isDelivered: boolean): void => {
      if (terminationSignals.includes(name)) this.#terminate(name, isDelivered);
      else if (!isDelivered) this.child.kill(name);
    };
    if (this.#witness === undefined) deliver(false);
    else void this.#witness.hasReceived(name).then(deliver);
  }

  /** Sends SIGTERM unless the program is already stopping, and SIGKILL after `timeoutMs`. */
  stop(timeoutMs = this.#options.stopTimeoutMs): void {
    if (!this.#guarded.isStopping) this.#terminate("SIGTERM", false);
    this.#killAfter(timeoutMs);
  }

  #terminate(name: NodeJS.Signals, isDelivered: boolean): void {
    if (this.#hasEnded) return;
    this.#stopSignal = name;
    if (!isDelivered) this.#tree.signal(name);
    if (this.#hasExited) this.#tree.terminateIgnoring?.(name);
    // An interactive program may handle Ctrl-C and keep running.
    if (isDelivered && name !== "SIGTERM" && !this.#hasExited) return;
    this.#guarded.isStopping = true;
    watchdog.update();
    this.#killAfter(this.#options.stopTimeoutMs);
  }

  #killAfter(timeoutMs: number): void {
    if (this.#hasEnded) return;
    const kill = (): void => {
      if (timeoutMs > 0 && !this.#killing.signal.aborted) {
        this.#options.warn(`the program did not stop within ${timeoutMs} ms; sending SIGKILL`);
      }
      this.#killing.abort();
      this.#tree.signal("SIGKILL");
    };
    this.#timers.push(systemClock.setTimer(timeoutMs, kill, { ref: true }));
  }

  async #supervise(): Promise<number> {
    const { leftovers, warn } = this.#options;
    const undoSuspend = this.#witness === undefined ? suspendTogether(this.#tree) : undefined;
    const status = await this.exited;
    this.#hasExited = true;
    // If Ctrl-C ended the first process, its exit can be reported before the signal.
    if (await this.#witness?.hasReceived("SIGINT", { peek: true })) this.#stopSignal ??= "SIGINT";
    if (this.#stopSignal !== undefined || leftovers !== "leave") {
      if (this.#stopSignal !== undefined) this.#terminate(this.#stopSignal, true);
      else if (leftovers === "stop") this.stop();
      else if (!this.#tree.isEmpty()) warn("the command has exited; waiting for the processes that it started");
      await waitUntilEmpty(this.#tree, this.#killing.signal);
    }
    this.#hasEnded = true;
    for (const timer of this.#timers) timer.cancel();
    undoSuspend?.();
    this.#tree.release?.();
    this.#witness?.close();
    unguard(this.#guarded);
    return status;
  }
}

/** How long a killed shell command is awaited. A process of another user cannot be killed. */
const killWaitMs = 1000;

/** Starts a check or reload command, without a terminal. It is killed when `signal` aborts. */
export async function startShellCommand(
  command: string,
  signal: AbortSignal,
  options: Pick<ProgramOptions, "environment" | "leftovers" | "stdio" | "warn">,
): Promise<{ readonly child: ChildProcess; readonly ended: Promise<unknown> }> {
  const program = await Program.start([command], {
    ...options,
    shell: true,
    stopTimeoutMs: 0,
    sharesTerminal: false,
  });
  const done = new AbortController();
  const killed = aborted(signal, done.signal).then(() => {
    program.stop();
    return sleep(systemClock, killWaitMs, done.signal);
  });
  return { child: program.child, ended: Promise.race([program.ended, killed]).finally(() => done.abort()) };
}
