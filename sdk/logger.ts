// The logger interface of the SDK. It is compatible with pino.

/** Logs a message with structured fields. */
export type LogMethod = (fields: object, message: string) => void;

/** A pino-compatible logger. If `child` exists, it is called with the name of the SDK component. */
export interface Logger {
  readonly debug: LogMethod;
  readonly info: LogMethod;
  readonly warn: LogMethod;
  readonly error: LogMethod;
  /** Returns a logger for a component. */
  child?(bindings: object): Logger;
}

const ignore: LogMethod = () => undefined;

export const silentLogger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Returns a child logger with `bindings`, if the logger supports children. */
export const childLogger = (logger: Logger, bindings: object): Logger => logger.child?.(bindings) ?? logger;
