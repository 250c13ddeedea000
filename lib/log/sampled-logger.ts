// Log sampling: a repeated message is logged a limited number of times per period, and then only counted. Code that
// clients can trigger, such as a listener, therefore needs no rate limit of its own.
import type { Clock } from "../time/clock.ts";
import type { LogFields, LogLevel, StructuredLogger } from "./logger.ts";

const periodMs = 60_000;
/** Maximum entries per bucket and period. */
const maxLines = 20;
/** The lower limit that applies if the bucket dropped entries in the previous period. */
const maxRepeatedLines = 1;
/** Above this many buckets, the `reason` field is ignored, which bounds memory use. */
const maxBuckets = 1000;

/**
 * Sampling state for entries with the same caller, level, message and `reason` field. Including the reason keeps a
 * frequent cause from hiding a rare one.
 */
interface Bucket {
  linesLeft: number;
  dropped: number;
  lastFields: LogFields | undefined;
}

/** Wraps `logger` with sampling. Debug and fatal entries are never dropped. */
export function createSampledLogger(logger: StructuredLogger, clock: Clock): StructuredLogger {
  return childOf(logger, "", new Map(), clock);
}

function childOf(
  logger: StructuredLogger,
  caller: string,
  buckets: Map<string, Bucket>,
  clock: Clock,
): StructuredLogger {
  const startPeriod = (name: string, level: LogLevel, message: string, linesLeft: number): Bucket => {
    const bucket: Bucket = { linesLeft, dropped: 0, lastFields: undefined };
    buckets.set(name, bucket);
    clock.setTimer(periodMs, () => {
      buckets.delete(name);
      if (bucket.dropped === 0) return;
      startPeriod(name, level, message, maxRepeatedLines - 1);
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
      const reason = buckets.size < maxBuckets ? (fields?.["reason"] ?? "") : "";
      const name = `${caller} ${level} ${message} ${String(reason)}`;
      const bucket = buckets.get(name) ?? startPeriod(name, level, message, maxLines);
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
