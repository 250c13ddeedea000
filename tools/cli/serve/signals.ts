// Signal handling for servers. The first SIGTERM or SIGINT starts a graceful shutdown, and a second one exits
// immediately. The process then re-raises the signal, so its parent sees status 143 or 130. PID 1 cannot be killed by
// its own signals and exits with 0.
import { isatty } from "node:tty";
import type { MutableLogLevel, StructuredLogger } from "../../../lib/log/logger.ts";
import { reopenLogFiles } from "../../../lib/log/system-log-file.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";

const signals = ["SIGTERM", "SIGINT"] as const;
export type StopSignal = (typeof signals)[number];

const terminalCheckIntervalMs = 500;

/** Calls `onStop` on the first signal. */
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

/**
 * Makes SIGHUP and SIGUSR1 reopen the log files, which is what log rotation sends them for. By default, the first would
 * end the process, and the second would open the debugger of Node.js to every local user.
 *
 * SIGHUP also announces that a terminal is closing. A process whose terminal has closed stops as on SIGTERM.
 */
export function reopenLogsOnSignal(log: (message: string) => void): void {
  // Windows has no SIGUSR1, and ends a process whose console has closed, whatever it does.
  if (process.platform === "win32") return;
  for (const signal of ["SIGHUP", "SIGUSR1"] as const) {
    process.on(signal, () => {
      reopenLogFiles();
      log(`received ${signal}; reopened any log files, and continuing`);
    });
  }
  const terminals = [0, 1, 2].filter((descriptor) => isatty(descriptor));
  // The signal can precede the closing, so one check is not enough.
  const stopIfClosed = (): void => {
    if (terminals.every((descriptor) => isatty(descriptor)))
      systemClock.setTimer(terminalCheckIntervalMs, stopIfClosed);
    else process.kill(process.pid, "SIGTERM");
  };
  if (terminals.length > 0) process.once("SIGHUP", stopIfClosed);
}

/** Makes SIGUSR2 toggle between debug logging and the configured level. */
export function switchLevelOnSignal(logLevel: MutableLogLevel, logger: StructuredLogger): void {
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
