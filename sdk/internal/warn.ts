// The only way in which the SDK and the recipes report a problem that no caller receives as an error.

import type { EventEmitter } from "node:events";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { escapeControls, escapeControlsInLines } from "../../lib/text/escape-controls.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { bigintsToStrings, InvalidArgumentError, QuorateError } from "../errors.ts";
import type { Logger } from "../logger.ts";

/** The `name` of a process warning, and the field `warning` of a log entry. docs/guide/logging.md lists them. */
type WarningType = `Quorate${string}Warning`;

/** What a warning is about. A client is a source. */
export interface WarningSource {
  /** The object's own logger, or else that of its client. */
  readonly logger?: Logger | undefined;
  /** The object, if it has a `warning` event. */
  readonly emitter?: EventEmitter | undefined;
}

/** {@link warn} for one source and type. */
export type Warn = (message: string, cause?: unknown, hasStack?: boolean) => void;

/**
 * Logs `message` and emits `warning`. If there is neither a logger nor a listener, it emits a process warning. Never
 * throws.
 *
 * @param message Complete without `cause`, and free of secrets.
 * @param cause A `QuorateError` is passed to the listeners as it is, so that they can check its class.
 * @param hasStack Whether the application's code has thrown `cause`, so that a process warning needs its stack too.
 */
export function warn(
  { logger, emitter }: WarningSource,
  type: WarningType,
  text: string,
  cause?: unknown,
  hasStack = false,
): void {
  // The text can quote a key or value that another client has written.
  const message = escapeControls(text);
  const isOurs = cause instanceof QuorateError;
  const code = isOurs && { code: cause.code };
  // The application's error is not logged itself, because its properties may hold a request with its credentials.
  const stack = (hasStack || !isOurs) && cause instanceof Error && { stack: cause.stack };
  logger?.warn({ warning: type, ...code, ...stack }, message);
  if (emitter?.listenerCount("warning")) {
    safeEmit(() => emitter.emit("warning", isOurs ? cause : new QuorateError("INTERNAL", message, { cause })));
  } else if (logger === undefined) {
    // Node.js prints `detail` below the message, but not `cause`.
    const detail = hasStack && stack && { detail: escapeControlsInLines(String(stack.stack)) };
    process.emitWarning(Object.assign(new Error(message, { cause }), { name: type, ...code, ...detail }));
  }
}

/** Binds {@link warn} to a client's logger, a type, and the object that emits `warning`, if there is one. */
export function warnFor({ logger }: WarningSource, type: WarningType, emitter?: EventEmitter): Warn {
  return (...args) => warn({ logger, emitter }, type, ...args);
}

/** Passes on at most one warning per minute, for a cause that can affect thousands of keys or calls at once. */
export function throttle(clock: Clock, warn: Warn): Warn {
  let nextMs = Number.NEGATIVE_INFINITY;
  return (...args) => {
    if (clock.nowMs() < nextMs) return;
    nextMs = clock.nowMs() + 60_000;
    warn(...args);
  };
}

/**
 * Wraps the application's logger in one that never throws or rejects, and whose fields `JSON.stringify` accepts.
 *
 * @throws {InvalidArgumentError} It lacks a method.
 */
export function adaptLogger(logger: Logger): Logger {
  const adapt = (level: Exclude<keyof Logger, "child">): Logger["info"] => {
    if (typeof logger?.[level] !== "function") {
      throw new InvalidArgumentError("invalid logger: expected the methods debug, info, warn and error");
    }
    return (fields, message) => {
      const entry = bigintsToStrings(fields);
      // winston discards a message that follows an object, so it gets both as one object.
      const args = "transports" in logger ? [{ ...entry, message }] : [entry, message];
      new Promise((resolve) => resolve(Reflect.apply(logger[level], logger, args))).catch((error: unknown) =>
        warn({}, "QuorateRuntimeWarning", `failed to log "${message}": ${String(error)}`, error),
      );
    };
  };
  return {
    debug: adapt("debug"),
    info: adapt("info"),
    warn: adapt("warn"),
    error: adapt("error"),
    child: (bindings) => adaptLogger(logger.child?.(bindings) ?? logger),
  };
}
