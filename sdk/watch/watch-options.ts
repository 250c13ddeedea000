// What a watch may be told, and the defaults.

import { InvalidArgumentError } from "../errors.ts";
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
  readonly bufferMax?: number;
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

const bufferMaxDefault = 4096;

export function checkedBufferMax(bufferMax: number = bufferMaxDefault): number {
  if (!(bufferMax >= 1)) throw new InvalidArgumentError(`bufferMax: expected at least 1, found ${bufferMax}`);
  return bufferMax;
}
