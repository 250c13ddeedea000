// Runs the child program of `service run`. It gets its own process group, so terminal signals reach it only when
// forwarded. A watchdog shell kills the group if this process dies first.
import { type ChildProcess, spawn } from "node:child_process";
import { constants } from "node:os";
import { CommandError } from "../client/command-error.ts";
import type { Environment } from "../client/flag-values.ts";

/**
 * The watchdog reads the process group ID and waits for EOF on stdin, which occurs however the parent exits. It then
 * sends SIGTERM to the group, and SIGKILL after 5 s.
 */
const guardScript = `
read -r group || exit 0
while read -r _; do :; done
kill -s TERM -- "-$group" 2>/dev/null || exit 0
for _ in 1 2 3 4 5; do
  sleep 1
  kill -s 0 -- "-$group" 2>/dev/null || exit 0
done
kill -s KILL -- "-$group" 2>/dev/null
`;

export interface Program {
  /** Resolves with the exit status, or 128 plus the signal number, as in a shell. */
  readonly ended: Promise<number>;
  /** Sends a signal if the program is still running. */
  signal(name: NodeJS.Signals): void;
}

/** @throws CommandError if the program cannot be started. */
export async function startProgram(
  [file = "", ...args]: readonly string[],
  environment: Environment,
  warn: (text: string) => void,
): Promise<Program> {
  // Start the watchdog first, so that the program never runs without it.
  const guard = spawn("/bin/sh", ["-c", guardScript], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  guard.on("error", ({ message }) =>
    warn(`failed to start the watchdog: ${message}; the program will keep running if this command is killed`),
  );
  guard.stdin.on("error", () => undefined);
  guard.unref();
  const child = spawn(file, args, { stdio: "inherit", detached: true, env: { ...environment } });
  const ended = new Promise<number>((resolve) => {
    child.once("exit", (code, signal) => resolve(code ?? 128 + constants.signals[signal!]));
  });
  try {
    await started(child);
  } catch (error) {
    guard.stdin.end();
    throw new CommandError(`failed to run ${file}: ${(error as Error).message}`);
  }
  guard.stdin.write(`${child.pid}\n`);
  void ended.then(() => guard.stdin.end());
  return { ended, signal: (name) => void child.kill(name) };
}

function started(child: ChildProcess): Promise<void> {
  return new Promise((resolve, reject) => {
    child.once("spawn", resolve);
    child.once("error", reject);
  });
}
