// What the floors below cli/ know of logging. system-logger.ts writes the lines.

export type LogLevel = "debug" | "info" | "warn" | "error" | "fatal";

/** Order of severity, for comparing levels. */
export const logLevelRank: { readonly [L in LogLevel]: number } = { debug: 0, info: 1, warn: 2, error: 3, fatal: 4 };

/** The least level that is logged. It can be changed while the program runs. */
export class MutableLogLevel {
  #level: LogLevel;

  constructor(level: LogLevel) {
    this.#level = level;
  }

  get level(): LogLevel {
    return this.#level;
  }

  /** False when there is no such level; nothing has changed then. */
  set(level: string): boolean {
    if (!Object.hasOwn(logLevelRank, level)) return false;
    this.#level = level as LogLevel;
    return true;
  }
}

/** Values that go into a line beside the message. A bigint is printed in decimal. */
export type LogFields = { readonly [key: string]: unknown };

export interface Logger {
  log(level: LogLevel, message: string, fields?: LogFields): void;
  /** A logger whose lines name `caller` as their source, `dir/file` without ending. */
  child(caller: string): Logger;
}

export const silentLogger: Logger = {
  log: () => undefined,
  child: () => silentLogger,
};
