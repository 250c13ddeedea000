// `node:diagnostics_channel` hooks for metrics and tracing. They cost nothing without subscribers. Sessions are leases,
// so their keepalives, losses and event loop stalls are published on the SDK's channel `quorate:lease`.
//
// - `quorate:ownership`: a lock or leadership was acquired, released or lost, {@link OwnershipDiagnostics}.
// - `quorate:registration`: a registration changed state, {@link RegistrationDiagnostics}.
// - `quorate:resolution`: a resolver's list changed or a picked endpoint failed, {@link ResolutionDiagnostics}.
// - `quorate:config`: a configuration was applied or rejected, or a fallback was used, {@link ConfigDiagnostics}.
import { channel } from "node:diagnostics_channel";
import type { OwnershipKind } from "./errors.ts";

export interface OwnershipDiagnostics {
  readonly kind: OwnershipKind;
  readonly event: "held" | "failed" | "released" | "lost";
  readonly name: string;
  /** Fencing token; `0n` if the key was never created. */
  readonly token: bigint;
  /** Milliseconds spent waiting (`held`, `failed`) or holding (`released`, `lost`). */
  readonly ms: number;
  readonly error: unknown;
}

export interface RegistrationDiagnostics {
  readonly service: string;
  readonly key: string;
  readonly state: string;
  readonly epoch: number;
  readonly error: unknown;
}

export interface ResolutionDiagnostics {
  /**
   * `change`: the list changed. `failure`: a picked endpoint failed. `last-good`: the list was loaded from `cacheDir`.
   */
  readonly event: "change" | "failure" | "last-good";
  readonly service: string;
  readonly endpoints: number;
  readonly revision: bigint;
}

export interface ConfigDiagnostics {
  readonly event: "applied" | "rejected" | "last-good" | "incomplete";
  readonly revision: bigint;
  /** The affected paths. Values are never published. */
  readonly paths: readonly string[];
}

export const ownershipChannel = channel("quorate:ownership");
export const registrationChannel = channel("quorate:registration");
export const resolutionChannel = channel("quorate:resolution");
export const configChannel = channel("quorate:config");
