// Maps gRPC statuses to HTTP responses as grpc-gateway does.
import { Status } from "nice-grpc-common";
import type { ConnectionInfo } from "../../transport/call-context.ts";
import { abortKindOf, type GrpcStatus, statusOfError } from "../../transport/grpc/grpc-status.ts";
import type { HttpResponse } from "../../transport/http/http-handler.ts";
import { withCertificateRemedy } from "../auth/http-identity.ts";

/** HTTP statuses, indexed by gRPC status code. */
const httpStatuses = [200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401];

export const httpStatusOf = ({ code }: GrpcStatus): number => httpStatuses[code] ?? 500;

export const errorJson = ({ code, details }: GrpcStatus): string => JSON.stringify({ code, message: details });

export const errorResponse = (status: GrpcStatus): HttpResponse => ({
  status: httpStatusOf(status),
  headers: { "content-type": "application/json" },
  body: errorJson(status),
});

/** Returns the status to send to the client. Rethrows internal errors, which have none. */
export function clientStatusOf(error: unknown, signal: AbortSignal): GrpcStatus {
  const status = statusOfError(error, abortKindOf(signal));
  if (status === undefined) throw error;
  return status;
}

/** Adds the remedy to the status of a caller that is anonymous because its certificate was ignored. */
export const explained = ({ code, details }: GrpcStatus, connection: ConnectionInfo): GrpcStatus => ({
  code,
  details: withCertificateRemedy(details, connection),
});

export const notFound: GrpcStatus = { code: 5, details: "Not Found" };
export const wrongMethod: GrpcStatus = { code: Status.UNIMPLEMENTED, details: "Method Not Allowed" };
