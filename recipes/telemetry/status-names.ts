// Low-cardinality names of statuses and errors, for metric labels and span attributes.
import { grpcStatus } from "../../sdk/for-recipes.ts";
import type { RequestDiagnostics } from "../diagnostics.ts";

/** gRPC status names, such as `DEADLINE_EXCEEDED`, indexed by code. */
export const statusNames = Object.keys(grpcStatus).map((name) =>
  name === "canceled" ? "CANCELLED" : name.replace(/[A-Z]/g, "_$&").toUpperCase(),
);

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
