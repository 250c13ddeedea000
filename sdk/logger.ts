// The logger interface of the SDK. It is compatible with pino.

/** A pino-compatible logger. If `child` exists, it is called with the name of the SDK component. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
  /** Returns a logger for a component. */
  child?(bindings: object): Logger;
}

const ignore: Logger["info"] = () => undefined;

export const silentLogger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Returns a child logger with `bindings`, if the logger supports children. */
export const childLogger = (logger: Logger, bindings: object): Logger => logger.child?.(bindings) ?? logger;
