// A logger for things that may happen a thousand times a minute: what repeats itself is said some times, then counted.
// Whoever can be made to log by others, a port for instance, needs no care of its own.
import type { Clock } from "./clock.ts";
import type { LogFields, Logger, LogLevel } from "./logger.ts";

const periodMs = 60_000;
/** Lines of one kind in a period. */
const linesMax = 20;
/** The same for what went on and on in the period before. */
const repeatedLinesMax = 1;
/** Kinds that are told apart by their reasons, too. */
const kindsMax = 1000;

/** Lines that differ in their fields alone, in one period. Another reason is another kind: one must not hide the next. */
interface Kind {
  linesLeft: number;
  leftOut: number;
  lastFields: LogFields | undefined;
}

/** Hands lines on to `logger`, not all of those that repeat themselves. Debugging sees everything. */
export function createCalmLogger(logger: Logger, clock: Clock): Logger {
  return childOf(logger, "", new Map(), clock);
}

function childOf(logger: Logger, caller: string, kinds: Map<string, Kind>, clock: Clock): Logger {
  const startPeriod = (name: string, level: LogLevel, message: string, linesLeft: number): Kind => {
    const kind: Kind = { linesLeft, leftOut: 0, lastFields: undefined };
    kinds.set(name, kind);
    clock.setTimer(periodMs, () => {
      kinds.delete(name);
      if (kind.leftOut === 0) return;
      startPeriod(name, level, message, repeatedLinesMax - 1);
      logger.log(level, message, { ...kind.lastFields, "times-since-last-line": kind.leftOut });
    });
    return kind;
  };
  return {
    log(level, message, fields) {
      if (level === "debug" || level === "fatal") {
        logger.log(level, message, fields);
        return;
      }
      const reason = kinds.size < kindsMax ? (fields?.["reason"] ?? "") : "";
      const name = `${caller} ${level} ${message} ${String(reason)}`;
      const kind = kinds.get(name) ?? startPeriod(name, level, message, linesMax);
      if (kind.linesLeft > 0) {
        kind.linesLeft--;
        logger.log(level, message, fields);
      } else {
        kind.leftOut++;
        kind.lastFields = fields;
      }
    },
    child: (name) => childOf(logger.child(name), name, kinds, clock),
  };
}
