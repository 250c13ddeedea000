// Statuses for requests that the transport rejects. The messages match grpc-go's where it has an equivalent.
import { ServerError } from "nice-grpc-common";
import { type GrpcStatus, statusCode } from "./grpc-status.ts";
import type { AssemblyFailure } from "./message-assembler.ts";

export const missingRequest: GrpcStatus = {
  code: statusCode.internal,
  details: "cardinality violation: received no request message from non-client-streaming RPC",
};

export const secondRequest: GrpcStatus = {
  code: statusCode.internal,
  details: "cardinality violation: received multiple request messages for non-client-streaming RPC",
};

export const truncatedRequest: GrpcStatus = { code: statusCode.internal, details: "unexpected EOF" };

export const noReceiveMemory: GrpcStatus = {
  code: statusCode.resourceExhausted,
  details: "too many request bytes waiting to be processed",
};

export function assemblyFailureStatus(fault: AssemblyFailure, maxMessageBytes: number): GrpcStatus {
  switch (fault.kind) {
    case "too-large":
      return {
        code: statusCode.resourceExhausted,
        details: `grpc: received message larger than max (${fault.sizeBytes} vs. ${maxMessageBytes})`,
      };
    case "bad-flag":
      return { code: statusCode.internal, details: `grpc: received unexpected payload format ${fault.flag}` };
    case "no-memory":
      return noReceiveMemory;
  }
}

export function undecodableRequest(error: unknown): GrpcStatus {
  if (error instanceof ServerError) return { code: error.code, details: error.details };
  const text = error instanceof Error ? error.message : String(error);
  return { code: statusCode.internal, details: `grpc: error unmarshalling request: ${text}` };
}
