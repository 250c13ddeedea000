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
const bucketsMax = 1000;

/** Lines that differ in their fields alone, in one period. Another reason is another kind: one must not hide the next. */
interface Bucket {
  linesLeft: number;
  dropped: number;
  lastFields: LogFields | undefined;
}

/** Hands lines on to `logger`, not all of those that repeat themselves. Debugging sees everything. */
export function createSampledLogger(logger: Logger, clock: Clock): Logger {
  return childOf(logger, "", new Map(), clock);
}

function childOf(logger: Logger, caller: string, buckets: Map<string, Bucket>, clock: Clock): Logger {
  const startPeriod = (name: string, level: LogLevel, message: string, linesLeft: number): Bucket => {
    const bucket: Bucket = { linesLeft, dropped: 0, lastFields: undefined };
    buckets.set(name, bucket);
    clock.setTimer(periodMs, () => {
      buckets.delete(name);
      if (bucket.dropped === 0) return;
      startPeriod(name, level, message, repeatedLinesMax - 1);
      logger.log(level, message, { ...bucket.lastFields, "times-since-last-line": bucket.dropped });
    });
    return bucket;
  };
  return {
    log(level, message, fields) {
      if (level === "debug" || level === "fatal") {
        logger.log(level, message, fields);
        return;
      }
      const reason = buckets.size < bucketsMax ? (fields?.["reason"] ?? "") : "";
      const name = `${caller} ${level} ${message} ${String(reason)}`;
      const bucket = buckets.get(name) ?? startPeriod(name, level, message, linesMax);
      if (bucket.linesLeft > 0) {
        bucket.linesLeft--;
        logger.log(level, message, fields);
      } else {
        bucket.dropped++;
        bucket.lastFields = fields;
      }
    },
    child: (name) => childOf(logger.child(name), name, buckets, clock),
  };
}
