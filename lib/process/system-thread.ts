// Helpers for worker threads.
import { constants, getPriority, setPriority } from "node:os";
import { Worker, type WorkerOptions } from "node:worker_threads";

/**
 * Returns the location of a script that a module starts. It is TypeScript if the module runs from its source.
 * @param from The caller's `import.meta.url`. The script is in the same directory.
 * @param name The script's file name without the extension.
 */
export const scriptBeside = (from: string, name: string): URL =>
  new URL(`./${name}${from.endsWith(".ts") ? ".ts" : ".js"}`, from);

/** Starts a worker thread with the script that {@link scriptBeside} returns. */
export function startThread(from: string, name: string, options: WorkerOptions): Worker {
  // Do not inherit Node's command-line options: some, such as `--input-type`, prevent a worker from starting.
  return new Worker(scriptBeside(from, name), { ...options, execArgv: [] });
}

/**
 * Call at startup in a process that will transfer buffers to a thread. V8 compiles code on the assumption that no
 * ArrayBuffer has ever been detached, and the first transfer discards all such code. Under load, that would be the
 * first flush, and recompiling would cost half a second of CPU time.
 */
export function prepareForTransfers(): void {
  const buffer = new ArrayBuffer(1);
  structuredClone(buffer, { transfer: [buffer] });
}

/**
 * Lowers the priority of the calling worker thread, so that client requests go first. Does nothing outside Linux, where
 * the priority belongs to the whole process.
 */
export function lowerThreadPriority(): void {
  if (process.platform !== "linux") return;
  // Relative to the process, whose own niceness ranks the whole member against other programs.
  const { PRIORITY_BELOW_NORMAL, PRIORITY_LOW } = constants.priority;
  setPriority(Math.min(PRIORITY_LOW, getPriority() + PRIORITY_BELOW_NORMAL));
}
