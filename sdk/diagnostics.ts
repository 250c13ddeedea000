// Instrumentation through node:diagnostics_channel. Messages are created only while a channel has subscribers.
import { channel } from "node:diagnostics_channel";
import type { LeaseLostReason, QuorateError } from "./errors.ts";

/** Published on `quorate:call` when a unary call finishes. */
export interface CallDiagnostics {
  /** gRPC path, such as `/etcdserverpb.KV/Put`. */
  readonly method: string;
  readonly endpoint: string | undefined;
  readonly durationMs: number;
  /** Number of attempts; 1 without retries. */
  readonly attempts: number;
  readonly error: QuorateError | undefined;
}

/**
 * Published on `quorate:connection` when a connection opens, closes, fails to open, or is rejected for a store
 * mismatch.
 */
export interface ConnectionDiagnostics {
  readonly event: "open" | "closed" | "failed" | "rejected";
  readonly endpoint: string;
  readonly error: Error | undefined;
}

/** Published on `quorate:watch` when a watch starts, pauses, resumes, resyncs or ends. */
export interface WatchDiagnostics {
  readonly event: "start" | "resume" | "pause" | "resync" | "end";
  readonly key: string;
  /** All events up to this revision have been delivered or buffered. */
  readonly revision: bigint;
}

/** Published on `quorate:lease` when a lease is granted, renewed, late or lost, and after an event loop stall. */
export interface LeaseDiagnostics {
  readonly event: "grant" | "renew" | "late" | "lost" | "stall";
  readonly leaseId: bigint | undefined;
  /** `grant`: the TTL. `renew`: the time until the deadline. `stall`: the duration of the event loop stall. */
  readonly ms: number;
  /** The reason of a `lost` event. `released` is not a failure: the holder revoked or detached the lease. */
  readonly reason?: LeaseLostReason;
}

export const callChannel = channel("quorate:call");
export const connectionChannel = channel("quorate:connection");
export const watchChannel = channel("quorate:watch");
export const leaseChannel = channel("quorate:lease");
