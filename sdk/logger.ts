// The logger interface of the SDK.

/**
 * A logger such as that of pino, winston or bunyan, or `console`. If `child` exists, it is called with the name of the SDK
 * component. winston, which is recognized by its `transports`, gets the fields and the message as one object.
 */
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
