// SIGSTOP is asynchronous: kill() returns once the signal is queued, and the other threads of the target keep running until
// the thread that receives it is scheduled. On a busy machine, an etcd member can acknowledge a heartbeat in that window.
import { type ChildProcess, spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { waitFor } from "./wait.ts";

/**
 * Sends SIGSTOP and resolves when every thread of the process has stopped, or the process has exited.
 * Do not send SIGCONT before it resolves.
 * @throws Error if a thread is still running after 30 seconds.
 */
export async function suspend(child: ChildProcess | undefined): Promise<void> {
  if (child?.pid === undefined || !child.kill("SIGSTOP")) return;
  const { pid } = child;
  // T: stopped. Z and X: exited.
  await waitFor(`process ${pid} stops after SIGSTOP`, () => threadStates(pid).every((state) => "TZX".includes(state)));
}

/** The state letter of each thread, as in ps(1). Empty if the process is gone. Outside Linux, the state of the process. */
export function threadStates(pid: number): readonly string[] {
  if (process.platform !== "linux") {
    const { stdout, error } = spawnSync("ps", ["-o", "state=", "-p", String(pid)], { encoding: "utf8" });
    if (error !== undefined) throw error;
    return [...stdout.trim().slice(0, 1)];
  }
  return unlessExited(() => readdirSync(`/proc/${pid}/task`)).flatMap((thread) =>
    unlessExited(() => {
      // The state follows the command name, which may itself contain parentheses (proc(5)).
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8");
      return [stat.charAt(stat.lastIndexOf(")") + 2)];
    }),
  );
}

function unlessExited(read: () => readonly string[]): readonly string[] {
  try {
    return read();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ESRCH") return [];
    throw error;
  }
}
