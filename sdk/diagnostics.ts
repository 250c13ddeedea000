// Instrumentation through node:diagnostics_channel. Messages are created only while a channel has subscribers.
import { channel } from "node:diagnostics_channel";
import type { QuorateError, SessionLostReason } from "./errors.ts";

/** The messages that clients publish through `node:diagnostics_channel`, by channel name. */
export interface ClientDiagnostics {
  /** Published when a unary call finishes. */
  "quorate:call": {
    /** gRPC path, such as `/etcdserverpb.KV/Put`. */
    readonly method: string;
    readonly endpoint: string | undefined;
    readonly durationMs: number;
    /** Number of attempts; 1 without retries. */
    readonly attempts: number;
    readonly error: QuorateError | undefined;
  };
  /**
   * Published when a connection opens, closes, fails to open, or is rejected for a store
   * mismatch.
   */
  "quorate:connection": {
    readonly event: "open" | "closed" | "failed" | "rejected";
    readonly endpoint: string;
    readonly error: Error | undefined;
  };
  /** Published when a watch starts, pauses, resumes, resyncs or ends. */
  "quorate:watch": {
    readonly event: "start" | "resume" | "pause" | "resync" | "close";
    readonly key: string;
    /** All events up to this revision have been delivered or buffered. */
    readonly revision: bigint;
  };
  /** Published when a lease is granted, renewed, late or lost, and after an event loop stall. */
  "quorate:lease": {
    readonly event: "grant" | "renew" | "late" | "lost" | "stall";
    readonly leaseId: bigint | undefined;
    /** `grant`: the TTL. `renew`: the time until the deadline. `stall`: the duration of the event loop stall. */
    readonly durationMs: number;
    /** The reason of a `lost` event. `released` is not a failure: the holder revoked or detached the lease. */
    readonly reason?: SessionLostReason;
  };
}

export type CallDiagnostics = ClientDiagnostics["quorate:call"];
export type ConnectionDiagnostics = ClientDiagnostics["quorate:connection"];
export type WatchDiagnostics = ClientDiagnostics["quorate:watch"];
export type LeaseDiagnostics = ClientDiagnostics["quorate:lease"];

export const callChannel = channel("quorate:call");
export const connectionChannel = channel("quorate:connection");
export const watchChannel = channel("quorate:watch");
export const leaseChannel = channel("quorate:lease");

export function publishWatchEvent(event: WatchDiagnostics["event"], key: string, revision: bigint): void {
  if (watchChannel.hasSubscribers) watchChannel.publish({ event, key, revision });
}
