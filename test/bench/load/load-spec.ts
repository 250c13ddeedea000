// The JSON messages between the parent and a generator process.
import type { Failed } from "../lib/forked-program.ts";
import type { HistogramData } from "../lib/histogram.ts";
import type { Shape } from "../lib/shape.ts";

/** How requests choose keys. Keys differ in their last twelve digits. */
export type KeyChoice =
  | { readonly kind: "constant" }
  /** Uniformly at random from `count` keys. */
  | { readonly kind: "random"; readonly count: number }
  /** Each of `count` keys once, in order; then the load ends. */
  | { readonly kind: "sequential"; readonly count: number };

/** A repeated unary call. */
export interface UnaryWork {
  readonly kind: "unary";
  readonly path: string;
  /** The request message, base64. */
  readonly message: string;
  readonly keys: KeyChoice;
  /** The offset of the key's digits in the message. */
  readonly digitsAt: number;
  /** The offset at which pseudo-random digits are written into the value. Omit for identical values. */
  readonly valueDigitsAt?: number;
  /** A shorter response counts as an error. */
  readonly responseBytesMin: number;
}

export type Work =
  | UnaryWork
  /** A compare-and-put on the mod revision. Each stream has its own key. */
  | { readonly kind: "txn" }
  /** Each stream renews its own lease in a closed loop. */
  | { readonly kind: "keep-alive" }
  /** Puts to one key. Each put is sent after every watcher has received the previous one. */
  | { readonly kind: "watch-fan-out"; readonly watchers: number }
  /** Batches of puts, received by several watchers on one stream. */
  | { readonly kind: "watch-events"; readonly watchers: number; readonly putsPerRound: number };

export interface LoadTarget {
  readonly host: string;
  readonly port: number;
  /** The auth token, if auth is enabled. */
  readonly token?: string;
}

export function targetOf(url: string): LoadTarget {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port) };
}

export interface LoadSpec extends LoadTarget {
  readonly shape: Shape;
  readonly work: Work;
  readonly seed: number;
}

/** Sent by the parent in this order: start, measure, finish. */
export type GeneratorCommand =
  | { readonly kind: "start"; readonly spec: LoadSpec }
  /** Resets the counters. */
  | { readonly kind: "measure" }
  | { readonly kind: "finish" };

export type GeneratorReport =
  /** Setup is complete and the load is running. */
  | { readonly kind: "running" }
  | { readonly kind: "progress"; readonly operations: number }
  /** A sequential load has finished. */
  | { readonly kind: "exhausted" }
  | { readonly kind: "result"; readonly result: LoadResult }
  | Failed;

export interface LoadResult {
  /** Calls completed, or events received, during the measurement. */
  readonly operations: number;
  readonly seconds: number;
  /** Microseconds. */
  readonly latency: HistogramData;
  /** The generator's CPU time during the measurement. */
  readonly cpuSeconds: number;
  /** The number of incorrect responses, and a description of the first. */
  readonly errors: number;
  readonly firstError: string | undefined;
}
