// Signal handling for servers. The first SIGTERM or SIGINT starts a graceful shutdown, and a second one exits
// immediately. The process then re-raises the signal, so its parent sees status 143 or 130. PID 1 cannot be killed by
// its own signals and exits with 0.
import type { Logger, MutableLogLevel } from "../../lib/logger.ts";

const signals = ["SIGTERM", "SIGINT"] as const;
export type StopSignal = (typeof signals)[number];

/** Calls `onStop` on the first signal. Returns a function that removes the handlers. */
export function onStopSignal(onStop: (signal: StopSignal) => void): void {
  let isStopping = false;
  for (const signal of signals) {
    process.on(signal, () => {
      if (isStopping) exitBySignal(signal);
      isStopping = true;
      onStop(signal);
    });
  }
}

/** Makes SIGUSR2 toggle between debug logging and the configured level. */
export function switchLevelOnSignal(logLevel: MutableLogLevel, logger: Logger): void {
  const usual = logLevel.level;
  process.on("SIGUSR2", () => {
    logLevel.set(logLevel.level === "debug" ? usual : "debug");
    logger.log("info", "log level changed", { "log-level": logLevel.level });
  });
}

/** Terminates the process with the signal's default action. */
export function exitBySignal(signal: StopSignal): never {
  if (process.pid === 1) process.exit(0);
  for (const name of signals) process.removeAllListeners(name);
  process.kill(process.pid, signal);
  // Fallback if the signal did not terminate the process: exit with the equivalent status.
  process.exit(signal === "SIGTERM" ? 143 : 130);
}

/**
 * Kills the process with SIGKILL. `process.exit` waits for worker threads, and a thread blocked on a failing disk may
 * never finish.
 */
export function killProcess(): never {
  process.kill(process.pid, "SIGKILL");
  // PID 1 is immune to its own SIGKILL.
  process.abort();
}
