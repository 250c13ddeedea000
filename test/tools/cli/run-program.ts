// Runs `quorate` or another program to completion and returns its output and exit status.
import { devNull } from "node:os";
import { Readable, Writable } from "node:stream";
import { runClient } from "../../../tools/cli/client/run.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";

export interface ProcessResult {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: Buffer;
  readonly stderr: string;
}

export interface RunOptions {
  readonly input?: string | Uint8Array;
  readonly env?: { readonly [name: string]: string | undefined };
  readonly cwd?: string;
  /** Time after which the program is killed. Default: one minute. */
  readonly timeoutMs?: number;
  /** Called after the program is spawned. */
  readonly onStart?: (child: TestProcess) => void;
}

const defaultTimeoutMs = 60_000;

/** Generous default timeouts, so that commands do not fail on a busy machine. */
export const longTimeouts = { QUORATECTL_DIAL_TIMEOUT: "20s", QUORATECTL_COMMAND_TIMEOUT: "30s" };

/** Returns the environment without Quorate's and etcd's variables. */
export function cleanEnvironment(): { [name: string]: string | undefined } {
  const kept = Object.entries(process.env).filter(([name]) => !/^(QUORATE|ETCD|QUORATECTL|ETCDCTL)_/.test(name));
  // Commands must not find the root credentials of the developer's own cluster.
  return { ...Object.fromEntries(kept), XDG_CONFIG_HOME: devNull };
}

export async function runProgram(
  program: string,
  args: readonly string[],
  options: RunOptions = {},
): Promise<ProcessResult> {
  const { input = "", env = {}, cwd, timeoutMs = defaultTimeoutMs, onStart } = options;
  const child = launch(program, args, {
    input,
    cwd,
    timeoutMs,
    env: { ...cleanEnvironment(), ...longTimeouts, ...env },
  });
  onStart?.(child);
  const [status, signal] = await child.closed;
  if (child.spawnError !== undefined) throw child.spawnError;
  return { status, signal, stdout: child.stdoutBytes, stderr: child.stderr };
}

/** Runs a client command in this process, which is much faster than spawning it. */
export async function runInProcess(
  args: readonly string[],
  options: Pick<RunOptions, "input" | "env"> & {
    readonly isTerminal?: boolean;
    /** Makes stdout a terminal of this width. */
    readonly columns?: number | undefined;
  } = {},
): Promise<ProcessResult> {
  const [stdout, stderr]: [Buffer[], Buffer[]] = [[], []];
  const collect = (chunks: Buffer[]): Writable =>
    new Writable({
      write: (chunk: Buffer, _, done) => {
        chunks.push(chunk);
        done();
      },
    });
  const { input = "", env = {}, isTerminal = false, columns } = options;
  const status = await runClient(args, {
    input: Object.assign(Readable.from(input.length === 0 ? [] : [Buffer.from(input)]), { isTTY: isTerminal }),
    output: Object.assign(collect(stdout), { isTTY: columns !== undefined, columns }),
    errors: collect(stderr),
    environment: { ...longTimeouts, ...env },
  });
  return { status, signal: null, stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
}

export const runQuorate = (args: readonly string[], options: RunOptions = {}): Promise<ProcessResult> =>
  runProgram(process.execPath, [quorateProgram, ...args], options);
