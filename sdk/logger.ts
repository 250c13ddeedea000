// The logger interface of the SDK. It is compatible with pino.

/** A pino-compatible logger. If `child` exists, it is called with the name of the SDK component. */
export interface Logger {
  /** Logs a detail for troubleshooting. */
  debug(fields: object, message: string): void;
  /** Logs a normal event. */
  info(fields: object, message: string): void;
  /** Logs a failure that is retried or tolerated. */
  warn(fields: object, message: string): void;
  /** Logs a failure that needs attention. */
  error(fields: object, message: string): void;
  /** Returns a logger for a component. */
  child?(bindings: object): Logger;
}

const ignore: Logger["info"] = () => undefined;

export const silentLogger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Returns a child logger with `bindings`, if the logger supports children. */
export const childLogger = (logger: Logger, bindings: object): Logger => logger.child?.(bindings) ?? logger;
