// Starts a thread with a program of ours.
import { constants, getPriority, setPriority } from "node:os";
import { Worker, type WorkerOptions } from "node:worker_threads";

/**
 * @param from `import.meta.url` of who starts it. The program lies beside that file and, compiled or not, has its ending.
 * @param name Of the program's file, without the ending.
 */
export function startThread(from: string, name: string, options: WorkerOptions): Worker {
  const extension = from.endsWith(".ts") ? ".ts" : ".js";
  // What the process was started with is not for a thread: some of it, as `--input-type`, keeps one from starting.
  return new Worker(new URL(`./${name}${extension}`, from), { ...options, execArgv: [] });
}

/**
 * Lowers the priority of the calling worker thread, so that client requests go first. Does nothing outside Linux, where
 * the priority belongs to the whole process.
 */
export function lowerThreadPriority(): void {
  const niceness = constants.priority.PRIORITY_BELOW_NORMAL;
  // An unprivileged process that was started with a higher niceness is not allowed to reduce it.
  if (process.platform === "linux" && getPriority() < niceness) setPriority(niceness);
}
