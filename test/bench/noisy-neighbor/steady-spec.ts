// The IPC messages of the background load process.
import type { Failed } from "../lib/forked-program.ts";
import type { HistogramData } from "../lib/histogram.ts";

export interface SteadySpec {
  readonly host: string;
  readonly port: number;
  /** The number of leases to renew. */
  readonly leases: number;
}

/** Sent in this order. Calls scheduled between begin and end are counted, whenever they complete. */
export type SteadyCommand =
  | { readonly kind: "start"; readonly spec: SteadySpec }
  | { readonly kind: "begin" }
  | { readonly kind: "end" };

export type SteadyReport =
  | { readonly kind: "running" }
  | { readonly kind: "result"; readonly result: SteadyResult }
  | Failed;

export interface SteadyResult {
  /** The number of scheduled calls. */
  readonly calls: number;
  /** Microseconds from the scheduled time to the response, for successful calls. */
  readonly latency: HistogramData;
  /** Calls that failed or timed out after 30 seconds. */
  readonly failedCalls: number;
  readonly firstFailure: string | undefined;
  readonly leasesLost: number;
  /** The maximum delay between a call's scheduled time and its sending. */
  readonly lateMaxMs: number;
}
