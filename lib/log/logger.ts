// The logging interface of the server. The implementation is in system-logger.ts.

/** The severity of a log entry, from lowest to highest. */
export type LogLevel = "debug" | "info" | "warn" | "error" | "fatal";

/** Numeric severity of each level, for comparisons. */
export const logLevelRank: { readonly [L in LogLevel]: number } = { debug: 0, info: 1, warn: 2, error: 3, fatal: 4 };

/** The minimum log level, which can be changed at run time. */
export class MutableLogLevel {
  #level: LogLevel;

  constructor(level: LogLevel) {
    this.#level = level;
  }

  get level(): LogLevel {
    return this.#level;
  }

  /** Sets the level. Returns false and changes nothing if `level` is not a valid level name. */
  set(level: string): boolean {
    if (!Object.hasOwn(logLevelRank, level)) return false;
    this.#level = level as LogLevel;
    return true;
  }
}

/** Structured fields of a log entry, by name. The built-in logger prints a bigint in decimal. */
export type LogFields = { readonly [key: string]: unknown };

/** The caller of the audit events in the server log. */
export const auditCaller = "audit";

/** A structured logger. */
export interface StructuredLogger {
  /** Writes one entry. Must not throw. */
  log(level: LogLevel, message: string, fields?: LogFields): void;
  /** Returns a logger whose entries have `caller` as their source, in the form `module/file` without an extension. */
  child(caller: string): StructuredLogger;
}

/** A logger that discards every message. */
export const silentLogger: StructuredLogger = {
  log: () => undefined,
  child: () => silentLogger,
};

/** The methods of an application's logger, as in pino and the SDK. */
type ApplicationLogger = { readonly [Level in Exclude<LogLevel, "fatal">]: (fields: object, message: string) => void };

/** Adapts the logger of a program that embeds a member. Without one, messages are discarded. */
export function toServerLogger(logger: ApplicationLogger | undefined, bindings: LogFields = {}): StructuredLogger {
  if (logger === undefined) return silentLogger;
  return {
    log: (level, message, fields) => logger[level === "fatal" ? "error" : level]({ ...bindings, ...fields }, message),
    child: (caller) => toServerLogger(logger, { caller }),
  };
}
