// Low-cardinality names of statuses and errors, for metric labels and span attributes.
import type { RequestDiagnostics } from "../../diagnostics.ts";

/** gRPC status names, indexed by code. */
export const statusNames = [
  "OK",
  "CANCELLED",
  "UNKNOWN",
  "INVALID_ARGUMENT",
  "DEADLINE_EXCEEDED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "PERMISSION_DENIED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "ABORTED",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "INTERNAL",
  "UNAVAILABLE",
  "DATA_LOSS",
  "UNAUTHENTICATED",
];

/** Returns the error's code, or else its name. */
export function errorType(error: unknown): string {
  const { code, name } = (error ?? {}) as { readonly code?: unknown; readonly name?: unknown };
  return typeof code === "string" ? code : String(name ?? "Error");
}

/** Returns the HTTP status, the name of the gRPC status, or the type of the error. */
export function requestCode({ protocol, status, error }: RequestDiagnostics): string {
  if (status === undefined) return errorType(error);
  return protocol === "grpc" ? (statusNames[status] ?? "UNKNOWN") : String(status);
}
