// Logging and graceful shutdown for long-running server commands: console, registry serve, gateway and grpc-proxy.

import { MutableLogLevel, type StructuredLogger } from "../../../lib/log/logger.ts";
import { createSystemLogger } from "../../../lib/log/system-logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { notifyReady } from "../serve/notify.ts";
import { exitBySignal, onStopSignal, reopenLogsOnSignal, switchLevelOnSignal } from "../serve/signals.ts";
import { CommandError } from "./command-error.ts";
import type { CommandContext } from "./context.ts";

export interface Service {
  /** Shuts down, waiting at most `timeoutMs` for in-flight requests. */
  close(timeoutMs: number): Promise<void>;
}

const maxStopMs = 5_000;
/** Extra time after the shutdown timeout before the process exits regardless. */
const lateMs = 1_000;

/** Hints for listen errors, by error code. */
const advice: { readonly [code: string]: string } = {
  EADDRINUSE: "stop the process that uses this address, or choose another address (see --help)",
  EADDRNOTAVAIL: "use an address of this host, or 0.0.0.0 for all interfaces",
  EACCES: "ports below 1024 require privileges; choose a higher port",
};

/** Starts a service, runs it until SIGTERM or SIGINT, and then exits the process. Logs go to stderr. */
export async function runService(
  { io }: CommandContext,
  start: (logger: StructuredLogger) => Promise<Service>,
  level: "debug" | "info" = "info",
): Promise<void> {
  const isTerminal = (io.errors as Partial<NodeJS.WriteStream>).isTTY === true;
  const logLevel = new MutableLogLevel(level);
  const logger = createSystemLogger(
    {
      get level() {
        return logLevel.level;
      },
      format: isTerminal ? "friendly" : "json",
      write: (line) => void io.errors.write(line),
    },
    "quorate",
  );
  const own = logger.child("cli/service");
  // A signal to a member's unit or process group reaches its sidecars too.
  switchLevelOnSignal(logLevel, own);
  reopenLogsOnSignal((message) => own.log("info", message));
  let service: Service;
  try {
    service = await start(logger);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === undefined || error instanceof CommandError) throw error;
    const next = advice[code] === undefined ? "" : `: ${advice[code]}`;
    throw new CommandError(`failed to listen: ${(error as Error).message}${next}`, 1, { cause: error });
  }
  notifyReady(own);
  await new Promise<never>((_, reject) => {
    onStopSignal((signal) => {
      own.log("info", "received signal, stopping", { signal });
      systemClock.setTimer(maxStopMs + lateMs, () => exitBySignal(signal), { ref: true });
      service.close(maxStopMs).then(() => exitBySignal(signal), reject);
    });
  });
}
