// `node:diagnostics_channel` hooks for metrics and tracing. They cost nothing without subscribers. Sessions are leases,
// so their keepalives, losses and event loop stalls are published on the SDK's channel `quorate:lease`.
import { channel } from "node:diagnostics_channel";
import type { OwnershipLostError } from "./errors.ts";

/** The messages that recipes publish through `node:diagnostics_channel`, by channel name. */
export interface RecipeDiagnostics {
  /** Published when a lock, leadership or shard is acquired, released or lost, or an attempt fails. */
  "quorate:ownership": {
    readonly kind: OwnershipLostError["kind"];
    readonly event: "held" | "failed" | "released" | "lost";
    readonly name: string;
    /** Fencing token; `0n` if the key was never created. */
    readonly token: bigint;
    /** Milliseconds spent waiting (`held`, `failed`) or holding (`released`, `lost`). */
    readonly durationMs: number;
    /** The error of a `failed` event, or why ownership ended. */
    readonly error: unknown;
  };
  /** Published when a registration changes state. */
  "quorate:registration": {
    /** The service name. */
    readonly service: string;
    /** The key in the store. */
    readonly key: string;
    /** The current state. */
    readonly state: string;
    readonly epoch: number;
    readonly error: unknown;
  };
  /** Published when a resolver's list changes or a picked instance fails. */
  "quorate:resolution": {
    /**
     * `change`: the list changed. `failure`: a picked endpoint failed. `ejection`: that failure ejected it.
     * `last-good`: the list was loaded from `cacheDir`.
     */
    readonly event: "change" | "failure" | "ejection" | "last-good";
    /** The service name. */
    readonly service: string;
    readonly endpoints: number;
    /** The store revision that this reflects. */
    readonly revision: bigint;
  };
  /**
   * Published when a call by service name ends, after all its
   * attempts. An HTTP request ends with its response headers, and each redirect is a request of its own.
   */
  "quorate:request": {
    /** `http` includes HTTPS. */
    readonly protocol: "http" | "grpc";
    /** The service name. */
    readonly service: string;
    /** The HTTP method, or the path of the gRPC method. URLs are never published. */
    readonly method: string;
    /** The address of the last attempt; `undefined` if there was none. */
    readonly address: string | undefined;
    /** Number of attempts, including connections that were started in parallel. */
    readonly attempts: number;
    /** Milliseconds for all attempts. */
    readonly durationMs: number;
    /** The HTTP status or gRPC status code; `undefined` if an HTTP request got no response. */
    readonly status: number | undefined;
    /** Why an HTTP request got no response. */
    readonly error: unknown;
  };
  /** Published when a configuration is applied or rejected, or a fallback is used. */
  "quorate:config": {
    readonly event: "applied" | "rejected" | "recovered" | "earlier-release" | "last-good" | "survivor" | "incomplete";
    /** The store revision that this reflects. */
    readonly revision: bigint;
    /** The affected paths. Values are never published. */
    readonly paths: readonly string[];
  };
  /** Published when a job, a queue handler or a callback of a configuration does not make progress. */
  "quorate:job": {
    readonly kind: "schedule" | "singleton" | "shard" | "once" | "queue" | "topic" | "config" | "lock";
    /**
     * `slow`: a run without a `runTimeout` takes long. `timeout`: a run exceeded its `runTimeout`. `stuck`: a run continues
     * although its signal has aborted. `skipped`: slots of a schedule were not run. `waiting`: an item of a queue has
     * waited long for a worker. `slow`, `stuck` and `waiting` are repeated.
     */
    readonly event: "slow" | "timeout" | "stuck" | "skipped" | "waiting";
    /** Name of the job or queue, or of the configuration's last source. */
    readonly name: string;
    /** Number of skipped slots; 1 for the other events. */
    readonly count: number;
  };
  /**
   * Published when a run of a schedule, or of a singleton's task, has ended and is recorded. An `interrupted` run that is not
   * repeated is published again by the next leader, as `failed`.
   */
  "quorate:job-run": {
    readonly kind: "schedule" | "singleton";
    readonly name: string;
    readonly state: "done" | "failed" | "interrupted";
    /** `undefined` if another instance crashed during the run. */
    readonly durationMs: number | undefined;
    /** How many runs have failed since the last success, on any instance; at most 10. */
    readonly failures: number;
  };
  /** Published when a failed run follows another of the same job, and by an instance that starts while that is the last result. */
  "quorate:job-failing": {
    readonly kind: "schedule" | "singleton";
    readonly name: string;
    /** When the last failure was recorded, on any instance. */
    readonly failedAt: Date;
  };
  /** Published by the leader of a schedule when it waits for a slot or starts a run, and when it stops leading. */
  "quorate:schedule": {
    readonly name: string;
    /** The next slot; `undefined` if there is none, or if this instance has stopped leading. */
    readonly nextRunAt: Date | undefined;
  };
}

export type OwnershipDiagnostics = RecipeDiagnostics["quorate:ownership"];
export type RegistrationDiagnostics = RecipeDiagnostics["quorate:registration"];
export type ResolutionDiagnostics = RecipeDiagnostics["quorate:resolution"];
export type RequestDiagnostics = RecipeDiagnostics["quorate:request"];
export type ConfigDiagnostics = RecipeDiagnostics["quorate:config"];
export type JobDiagnostics = RecipeDiagnostics["quorate:job"];
export type JobRunDiagnostics = RecipeDiagnostics["quorate:job-run"];
export type JobFailingDiagnostics = RecipeDiagnostics["quorate:job-failing"];
export type ScheduleDiagnostics = RecipeDiagnostics["quorate:schedule"];

export const ownershipChannel = channel("quorate:ownership");
export const registrationChannel = channel("quorate:registration");
export const resolutionChannel = channel("quorate:resolution");
export const requestChannel = channel("quorate:request");
export const configChannel = channel("quorate:config");
export const jobChannel = channel("quorate:job");
export const jobRunChannel = channel("quorate:job-run");
export const jobFailingChannel = channel("quorate:job-failing");
export const scheduleChannel = channel("quorate:schedule");
