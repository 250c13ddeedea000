// Watch options and their validation.

import { InvalidArgumentError } from "../errors.ts";
import { checkChoice, checkOptions } from "../internal/options.ts";
import type { Codec } from "../keys/codec.ts";

/** Options of a {@link Watch}. */
export interface WatchOptions<T> {
  /** Decodes the values. Default: UTF-8 strings. */
  readonly codec?: Codec<T, never> | undefined;
  /** Starts with a `snapshot` batch of all keys in the range. Default `false`. */
  readonly snapshot?: boolean | undefined;
  /** The first revision to report. Default: the next one. Cannot be combined with `snapshot`. */
  readonly startRevision?: bigint | undefined;
  /** Only puts, or only deletes. Default: both. */
  readonly only?: "put" | "delete" | undefined;
  /** Includes the previous version in each event, if the server still has it. Default `false`. */
  readonly previous?: boolean | undefined;
  /** Also yields `progress` batches, which report the current revision when nothing has changed. Default `false`. */
  readonly progress?: boolean | undefined;
  /**
   * What to do if events that the watch missed have been compacted. `diff` (default) lists the range again and yields
   * the difference as a `resync` batch; for this the watch keeps one small entry per key in memory. `error` fails with
   * `CompactedError` and tracks no keys.
   */
  readonly resync?: "diff" | "error" | undefined;
  /**
   * What to do when the buffer is full. `block` (default) pauses the watch and resumes it without losing events.
   * `latest` first drops all but the newest event of each key. `error` fails with `WATCH_OVERFLOW`.
   */
  readonly overflow?: "block" | "latest" | "error" | undefined;
  /** Capacity of the buffer in events. Default 4096. A batch is always accepted whole, even if it exceeds this. */
  readonly maxBufferedEvents?: number | undefined;
  /**
   * @internal Tracks and reports only keys whose value matches. Requires `snapshot`. A key is reported one last time
   *   when its value stops matching.
   */
  readonly select?: ((value: Uint8Array) => boolean) | undefined;
  /** Aborts the watch. Reading then rejects with `AbortError`. */
  readonly signal?: AbortSignal | undefined;
  /** @internal Whether waiting for the next batch keeps the process alive. Default `true`. */
  readonly ref?: boolean | undefined;
  /** @internal For staleness, a batch counts as read only once the reader calls `acknowledge`. Default `false`. */
  readonly acknowledge?: boolean | undefined;
}

const optionNames = Object.keys({
  codec: true,
  snapshot: true,
  startRevision: true,
  only: true,
  previous: true,
  progress: true,
  resync: true,
  overflow: true,
  maxBufferedEvents: true,
  select: true,
  signal: true,
  ref: true,
  acknowledge: true,
} satisfies { readonly [Name in keyof Required<WatchOptions<unknown>>]: true });

export const defaultMaxBufferedEvents = 4096;

/** @throws {InvalidArgumentError} If an option is unknown or has an invalid value. */
export function checkWatchOptions(options: WatchOptions<unknown>): void {
  checkOptions(options, optionNames, "watch");
  checkChoice(options.only, ["put", "delete"], "only");
  checkChoice(options.resync, ["diff", "error"], "resync");
  checkChoice(options.overflow, ["block", "latest", "error"], "overflow");
  const { maxBufferedEvents = defaultMaxBufferedEvents, startRevision = 1n } = options;
  if (!(maxBufferedEvents >= 1)) {
    throw new InvalidArgumentError(`invalid maxBufferedEvents: expected at least 1, got ${maxBufferedEvents}`);
  }
  if (options.snapshot && options.startRevision !== undefined) {
    throw new InvalidArgumentError("invalid watch options: `snapshot` and `startRevision` are mutually exclusive");
  }
  if (startRevision < 1n || startRevision >= 2n ** 63n) {
    throw new InvalidArgumentError(
      `invalid startRevision: expected at least 1 and less than 2^63, got ${startRevision}`,
    );
  }
}
