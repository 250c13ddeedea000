// `node:diagnostics_channel` hooks for metrics and tracing. They cost nothing without subscribers. Sessions are leases,
// so their keepalives, losses and event loop stalls are published on the SDK's channel `quorate:lease`.
//
// - `quorate:ownership`: a lock or leadership was acquired, released or lost, {@link OwnershipDiagnostics}.
// - `quorate:registration`: a registration changed state, {@link RegistrationDiagnostics}.
// - `quorate:resolution`: a resolver's list changed or a picked endpoint failed, {@link ResolutionDiagnostics}.
// - `quorate:request`: an HTTP request or gRPC call by service name ended, {@link RequestDiagnostics}.
// - `quorate:config`: a configuration was applied or rejected, or a fallback was used, {@link ConfigDiagnostics}.
import { channel } from "node:diagnostics_channel";
import type { OwnershipKind } from "./errors.ts";

/** A message on the diagnostics channel `quorate:ownership`. */
export interface OwnershipDiagnostics {
  readonly kind: OwnershipKind;
  readonly event: "held" | "failed" | "released" | "lost";
  readonly name: string;
  /** Fencing token; `0n` if the key was never created. */
  readonly token: bigint;
  /** Milliseconds spent waiting (`held`, `failed`) or holding (`released`, `lost`). */
  readonly ms: number;
  /** The error of a `failed` event, or why ownership ended. */
  readonly error: unknown;
}

/** A message on the diagnostics channel `quorate:registration`. */
export interface RegistrationDiagnostics {
  /** The service name. */
  readonly service: string;
  /** The key in the store. */
  readonly key: string;
  /** The current state. */
  readonly state: string;
  readonly epoch: number;
  readonly error: unknown;
}

/** A message on the diagnostics channel `quorate:resolution`. */
export interface ResolutionDiagnostics {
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
}

/**
 * A message on the diagnostics channel `quorate:request`, published when a call by service name ends, after all its
 * attempts. An HTTP request ends with its response headers, and each redirect is a request of its own.
 */
export interface RequestDiagnostics {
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
}

/** A message on the diagnostics channel `quorate:config`. */
export interface ConfigDiagnostics {
  readonly event: "applied" | "rejected" | "recovered" | "earlier-release" | "last-good" | "incomplete";
  /** The store revision that this reflects. */
  readonly revision: bigint;
  /** The affected paths. Values are never published. */
  readonly paths: readonly string[];
}

export const ownershipChannel = channel("quorate:ownership");
export const registrationChannel = channel("quorate:registration");
export const resolutionChannel = channel("quorate:resolution");
export const requestChannel = channel("quorate:request");
export const configChannel = channel("quorate:config");
