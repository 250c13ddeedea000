// Parses a point in time on the command line.

/** RFC 3339, with optional seconds. The offset is required, because the operator and the logs may be in different zones. */
const timestamp = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

/** Returns Unix milliseconds, or `NaN` if `text` is invalid. */
export function parseTimestampMs(text: string): number {
  const [, day = ""] = timestamp.exec(text) ?? [];
  // `Date.parse` takes February 30 for a day in March.
  return new Date(day).toJSON()?.startsWith(day) ? Date.parse(text) : Number.NaN;
}
