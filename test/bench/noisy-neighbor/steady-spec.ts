// What the process of the steady load is told, and what it answers.
import type { Failed } from "../lib/forked-program.ts";
import type { HistogramData } from "../lib/histogram.ts";

export interface SteadySpec {
  readonly host: string;
  readonly port: number;
  /** Leases that are kept alive beside the calls. */
  readonly leases: number;
}

/** In this order. Calls that were due between begin and end are counted, whenever they are answered. */
export type SteadyCommand =
  | { readonly kind: "start"; readonly spec: SteadySpec }
  | { readonly kind: "begin" }
  | { readonly kind: "end" };

export type SteadyReport =
  | { readonly kind: "running" }
  | { readonly kind: "result"; readonly result: SteadyResult }
  | Failed;

export interface SteadyResult {
  /** Calls that were due. */
  readonly calls: number;
  /** Microseconds from when a call was due to its answer; calls that failed are not in it. */
  readonly latency: HistogramData;
  /** Calls that were refused, failed, or had no answer in half a minute. */
  readonly failedCalls: number;
  readonly firstFailure: string | undefined;
  readonly leasesLost: number;
  /** The latest that a call was sent after it was due: what of the latencies is the generator's own. */
  readonly lateMaxMs: number;
}
