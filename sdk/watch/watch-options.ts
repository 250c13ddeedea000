// What a watch may be told, and the defaults.

import { InvalidArgumentError } from "../errors.ts";
import { checkChoice, checkOptions } from "../internal/options.ts";
import type { Codec } from "../keys/codec.ts";

export interface WatchOptions<T> {
  /** How stored bytes become values. Default: text. */
  readonly codec?: Codec<T, never>;
  /** `true`: the first batch is a `snapshot` of everything in the range; the watch goes on from there. */
  readonly snapshot?: boolean;
  /** First revision to report. Default: the next one. Not together with `snapshot`. */
  readonly startRevision?: bigint;
  /** Only puts, or only deletes. Default: both. */
  readonly only?: "put" | "delete";
  /** Give each event the version before it, as far as the server still has it. Default `false`. */
  readonly previous?: boolean;
  /** Also yield `progress` batches, which say how far the watch has come although nothing happened. Default `false`. */
  readonly progress?: boolean;
  /**
   * What to do when the watch was interrupted for so long that the server has forgotten (compacted) the events it missed.
   * - `diff` (default): read the range anew and yield the difference as one batch of kind `resync`. For this the watch
   *   remembers which keys exist: one small entry per key of the range.
   * - `error`: end with `CompactedError`; nothing is remembered.
   */
  readonly resync?: "diff" | "error";
  /**
   * What to do when the reader is slower than the events and the buffer is full.
   * - `block` (default): stop receiving; when there is room, go on where it stopped. Nothing is lost.
   * - `latest`: keep only the newest event of each key; then as `block`.
   * - `error`: end with `WatchOverflowError`.
   */
  readonly overflow?: "block" | "latest" | "error";
  /** Events that the buffer holds. Default 4096. One batch is accepted whole, whatever its size. */
  readonly maxBufferedEvents?: number;
  /**
   * @internal For ranges in which most is somebody else's, together with `snapshot`: only keys with a value for which it returns
   * `true` are remembered and reported. One that had such a value is reported once more when it gets another.
   */
  readonly select?: (value: Uint8Array) => boolean;
  /** Ends the watch: reading it then rejects with `AbortError`. */
  readonly signal?: AbortSignal | undefined;
  /** `false`: waiting for the next batch does not keep the process alive. Default `true`. */
  readonly ref?: boolean;
}

const optionNames = Object.keys({
  ...{ codec: true, snapshot: true, startRevision: true, only: true, previous: true, progress: true },
  ...{ resync: true, overflow: true, maxBufferedEvents: true, select: true, signal: true, ref: true },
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
