// Lightweight hooks into the lifecycle of every call, for metrics, logging and early rejection.
import type { TransportCallContext } from "../call-context.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import type { GrpcStatus } from "./grpc-status.ts";

/** The hooks run synchronously on the hot path, so they must be fast. Only `beforeCall` may throw. */
export interface CallObserver {
  /** Called when a method is registered. */
  readonly onRegistered?: (method: GrpcMethod) => void;
  /** Called when the request headers arrive, possibly before the request message. The version is unvalidated. */
  readonly onStart?: (method: GrpcMethod, clientApiVersion: string | undefined) => void;
  /** Called before the handler. Throwing fails the call as if the handler had thrown. */
  readonly beforeCall?: (method: GrpcMethod, context: TransportCallContext) => void;
  /** Called once per call when its status is known, including for rejected and cancelled calls. */
  readonly afterCall?: (method: GrpcMethod, status: GrpcStatus, durationSeconds: number) => void;
  /** Called for each complete message. `sizeBytes` excludes the 5-byte gRPC prefix. */
  readonly onMessage?: (method: GrpcMethod, direction: "received" | "sent", sizeBytes: number) => void;
}
