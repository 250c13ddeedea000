import type { GrpcMethod } from "./grpc-method.ts";
import type { GrpcStatus } from "./grpc-status.ts";

/** What is known about a call, for logs. */
export interface ObservedCall {
  /** The client's `host:port`. */
  readonly peer: string;
  /** The authenticated user's name as a byte string. Set by the services on the call's context. */
  user: string | undefined;
  /** The decoded request; undefined if it is a stream or has not arrived. It may contain secrets. */
  readonly request: unknown;
  readonly requestBytes: number;
  readonly responseBytes: number;
}

/** The hooks run synchronously on the hot path, so they must be fast. They must not throw. */
export interface CallObserver {
  /** Called when a method is registered. */
  readonly onRegistered?: (method: GrpcMethod) => void;
  /** Called when the request headers arrive, possibly before the request message. The version is unvalidated. */
  readonly onStart?: (method: GrpcMethod, clientApiVersion: string | undefined) => void;
  /** Called once per call when its status is known, including for rejected and cancelled calls. */
  readonly afterCall?: (method: GrpcMethod, status: GrpcStatus, durationSeconds: number, call: ObservedCall) => void;
  /** Called once when the handler has finished, with its own result. That is after `afterCall` if the client gave up. */
  readonly afterHandler?: (method: GrpcMethod, status: GrpcStatus, call: ObservedCall) => void;
  /** Called for each complete message. `sizeBytes` excludes the 5-byte gRPC prefix. */
  readonly onMessage?: (method: GrpcMethod, direction: "received" | "sent", sizeBytes: number) => void;
}
