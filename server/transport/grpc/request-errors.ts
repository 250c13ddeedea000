// Statuses for requests that the transport rejects. The messages match grpc-go's where it has an equivalent.
import { ServerError, Status } from "nice-grpc-common";
import type { GrpcStatus } from "./grpc-status.ts";
import type { AssemblyFailure } from "./message-assembler.ts";

export const missingRequest: GrpcStatus = {
  code: Status.INTERNAL,
  details: "cardinality violation: received no request message from non-client-streaming RPC",
};

export const secondRequest: GrpcStatus = {
  code: Status.INTERNAL,
  details: "cardinality violation: received multiple request messages for non-client-streaming RPC",
};

export const truncatedRequest: GrpcStatus = { code: Status.INTERNAL, details: "unexpected EOF" };

export const noReceiveMemory: GrpcStatus = {
  code: Status.RESOURCE_EXHAUSTED,
  details: "too many request bytes waiting to be processed",
};

export function assemblyFailureStatus(fault: AssemblyFailure, maxMessageBytes: number): GrpcStatus {
  switch (fault.kind) {
    case "too-large":
      return {
        code: Status.RESOURCE_EXHAUSTED,
        details: `grpc: received message larger than max (${fault.sizeBytes} vs. ${maxMessageBytes})`,
      };
    case "bad-flag":
      return { code: Status.INTERNAL, details: `grpc: received unexpected payload format ${fault.flag}` };
    case "no-memory":
      return noReceiveMemory;
  }
}

export function undecodableRequest(error: unknown): GrpcStatus {
  if (error instanceof ServerError) return { code: error.code, details: error.details };
  const text = error instanceof Error ? error.message : String(error);
  return { code: Status.INTERNAL, details: `grpc: error unmarshalling request: ${text}` };
}
