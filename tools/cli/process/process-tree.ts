// Finds and signals all processes of a program: the one that was started, and those that it started.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";

/** The processes of one program: a {@link ProcessTree}, or a job object on Windows. */
export interface ProgramTree {
  signal(name: NodeJS.Signals): void;
  terminateIgnoring?(name: NodeJS.Signals): void;
  isEmpty(): boolean;
  /** Frees the resources of a program that has ended. */
  release?(): void;
}

/** Identifies a tree, also in another process. */
export interface TreeId {
  readonly pid: number;
  /** Set if the program shares our session. Otherwise it leads a session and a process group of its own. */
  readonly shared?: {
    readonly session: number;
    /** Start time of `pid`, which tells it from a later process with the same ID. */
    readonly startTicks: number;
    /** A variable in the program's environment. It identifies descendants whose parent has exited. */
    readonly marker: string;
  };
}

/** Identifies a tree whose first process is about to start, and so has no ID yet. */
export interface PendingTreeId {
  /** A variable in the program's environment. */
  readonly marker: string;
  readonly sharesSession: boolean;
}

interface ProcessInfo {
  readonly pid: number;
  readonly name: string;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  readonly hasTerminal: boolean;
  readonly startTicks: number;
  /** Bit n - 1 is set if signal n is ignored. */
  readonly ignoredSignals: number;
}

const pollMs = 25;
/** Limits the search for processes that were started while the table was being read. */
const maxScanRounds = 10;

function readProcFile(pid: number | "self", name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "latin1");
  } catch {
    // The process has exited or belongs to another user, or the system has no /proc.
    return "";
  }
}

/** Returns `undefined` also for a zombie, which stays forever if PID 1 does not reap it, as Node.js does not. */
export function readProcess(pid: number | "self"): ProcessInfo | undefined {
  const text = readProcFile(pid, "stat");
  if (text === "") return undefined;
  const nameEnd = text.lastIndexOf(")");
  const fields = text.slice(nameEnd + 2).split(" ");
  /** Fields are numbered as in proc(5). */
  const field = (number: number): number => Number(fields[number - 3]);
  // The state is that of the main thread, which can exit before the others.
  if (/[ZX]/.test(fields[0]!) && field(20) <= 1) return undefined;
  return {
    pid: Number.parseInt(text, 10),
    name: text.slice(text.indexOf("(") + 1, nameEnd),
    parent: field(4),
    group: field(5),
    session: field(6),
    hasTerminal: field(7) !== 0,
    startTicks: field(22),
    ignoredSignals: field(33),
  };
}

/** Whether /proc describes our PID namespace. Without it, only the program's process group can be reached. */
export const hasProcessTable = existsSync("/proc/self/stat") && readProcess("self")?.pid === process.pid;

function findProcesses(matches: (info: ProcessInfo) => boolean): ProcessInfo[] {
  const seen = new Set<string>();
  const found: ProcessInfo[] = [];
  // A process can fork and exit between the listing and its turn, so list again until nothing is new.
  for (let round = 0; round < maxScanRounds; round++) {
    const names = readdirSync("/proc").filter((name) => /^\d+$/.test(name) && !seen.has(name));
    if (names.length === 0) break;
    for (const name of names) {
      seen.add(name);
      const info = readProcess(Number(name));
      if (info !== undefined && matches(info)) found.push(info);
    }
  }
  return found;
}

const hasMarker = (pid: number, marker: string): boolean => readProcFile(pid, "environ").includes(marker);

/** Returns `undefined` if no process has the marker, or if the system has no process table. */
export function findTree({ marker, sharesSession }: PendingTreeId): TreeId | undefined {
  if (!hasProcessTable) return undefined;
  const [oldest] = findProcesses(({ pid }) => hasMarker(pid, marker)).sort((a, b) => a.startTicks - b.startTicks);
  if (oldest === undefined) return undefined;
  const { pid, session, startTicks } = oldest;
  return sharesSession ? { pid, shared: { session, startTicks, marker } } : { pid: session };
}

/** Whether a process passes SIGTERM and SIGINT on to its child, and exits when the child does. */
function repeatsSignals({ pid, name }: ProcessInfo): boolean {
  if (/^(npm|pnpm|tini)( |$)/.test(name)) return true;
  const [runtime = "", script = ""] = readProcFile(pid, "cmdline").split("\0");
  return /(^|\/)node$/.test(runtime) && /(^|\/)(yarn|pnpm)(\.c?js)?$/.test(script);
}

/** Returns whether the process or, for a negative ID, the group exists. */
function send(id: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(id, signal);
  } catch (error) {
    // A process of another user, for example under sudo, cannot be signaled but is still awaited.
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

/**
 * The processes of one program. They include other process groups of its session, such as the one that `timeout`
 * creates, but no daemons, which start a session of their own.
 */
export class ProcessTree implements ProgramTree {
  readonly #id: TreeId;
  /** Start times of the members that have been seen, by process ID. */
  #known = new Map<number, number>();

  constructor(id: TreeId) {
    this.#id = id;
    if (id.shared !== undefined) this.#known.set(id.pid, id.shared.startTicks);
  }

  /** Sends a signal to every process once. */
  signal(name: NodeJS.Signals): void {
    if (!hasProcessTable) return void send(-this.#id.pid, name);
    const members = this.#members();
    // Skip wrappers that forward the signal, such as npm: many programs exit at once on a second signal.
    const isForwarder = (info: ProcessInfo): boolean =>
      (name === "SIGTERM" || name === "SIGINT") && members.some((it) => it.parent === info.pid) && repeatsSignals(info);
    // A signal to a group also reaches a process that was started after the scan.
    const targets =
      this.#id.shared === undefined && !members.some(isForwarder)
        ? members.map(({ group }) => -group)
        : members.filter((member) => !isForwarder(member)).map(({ pid }) => pid);
    for (const target of new Set(targets)) send(target, name);
  }

  /** Sends SIGTERM to the processes that ignore `name`, as the background commands of a script do with SIGINT. */
  terminateIgnoring(name: NodeJS.Signals): void {
    const bit = 1 << (constants.signals[name] - 1);
    for (const { pid, ignoredSignals } of this.#members()) if (ignoredSignals & bit) send(pid, "SIGTERM");
  }

  isEmpty(): boolean {
    if (!hasProcessTable) return !send(-this.#id.pid, 0);
    // Reading one process is much cheaper than a scan.
    for (const [pid, startTicks] of this.#known) {
      const info = readProcess(pid);
      if (info?.startTicks === startTicks && info.session === this.#session) return false;
    }
    return this.#members().length === 0;
  }

  get #session(): number {
    return this.#id.shared?.session ?? this.#id.pid;
  }

  #members(): readonly ProcessInfo[] {
    if (!hasProcessTable) return [];
    const { shared } = this.#id;
    const all = findProcesses(({ session }) => session === this.#session);
    const isOurs = ({ pid, startTicks }: ProcessInfo): boolean =>
      shared === undefined ||
      this.#known.get(pid) === startTicks ||
      (startTicks >= shared.startTicks && hasMarker(pid, shared.marker));
    const members = new Set(all.filter(isOurs));
    // The loop also visits the entries that it adds.
    for (const { pid } of members) for (const info of all) if (info.parent === pid) members.add(info);
    this.#known = new Map([...members].map(({ pid, startTicks }) => [pid, startTicks]));
    return [...members];
  }
}

/** Resolves when no process is left. Kills all that it finds once `kill` has aborted. */
export async function waitUntilEmpty(tree: ProgramTree, kill: AbortSignal): Promise<void> {
  while (!tree.isEmpty()) {
    if (kill.aborted) tree.signal("SIGKILL");
    await sleep(systemClock, pollMs);
  }
}
