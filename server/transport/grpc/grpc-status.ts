// gRPC status codes, the encoding of `grpc-message`, and the mapping from handler errors to statuses.
import { ServerError, Status } from "nice-grpc-common";

/** Status code names, indexed by code and spelled as in grpc-go's metrics. */
export const statusNames = [
  "OK",
  "Canceled",
  "Unknown",
  "InvalidArgument",
  "DeadlineExceeded",
  "NotFound",
  "AlreadyExists",
  "PermissionDenied",
  "ResourceExhausted",
  "FailedPrecondition",
  "Aborted",
  "OutOfRange",
  "Unimplemented",
  "Internal",
  "Unavailable",
  "DataLoss",
  "Unauthenticated",
] as const;

/** The final status of a call. */
export interface GrpcStatus {
  readonly code: number;
  /** The message sent to the client. Empty if the code is OK. */
  readonly details: string;
}

/** The reason why a call's signal was aborted. */
export type CallAbortKind =
  /** The client cancelled the call. */
  | "cancelled"
  /** The deadline was exceeded. */
  | "deadline"
  /** The client's side closed or reset the connection. */
  | "disconnected"
  /** The server closed the connection, or it timed out. The client may still be running. */
  | "dropped"
  /** The server is shutting down. Applies only to streaming calls, which may still send messages. */
  | "shutdown"
  /** The transport rejected the call because it exceeded a limit or violated the protocol. */
  | "rejected";

/** The abort reason of a call's signal. It is named `AbortError`, so a handler that rethrows it cancels the call. */
export class CallAborted extends Error {
  override readonly name = "AbortError";
  readonly kind: CallAbortKind;

  constructor(kind: CallAbortKind) {
    // Skip the stack trace: it is not useful here, and closing a connection can abort 10,000 calls.
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(`call aborted: ${kind}`);
    Error.stackTraceLimit = stackTraceLimit;
    this.kind = kind;
  }
}

/** Returns why a call's signal was aborted, or undefined if it was not aborted by the transport. */
export function abortKindOf(signal: AbortSignal): CallAbortKind | undefined {
  return signal.reason instanceof CallAborted ? signal.reason.kind : undefined;
}

/**
 * Maps a handler's error to a status. A ServerError keeps its status. An AbortError becomes CANCELLED, or UNAVAILABLE
 * during shutdown. Any other error returns undefined: it is an internal error whose message must not reach the client.
 */
export function statusOfError(error: unknown, abortKind: CallAbortKind | undefined): GrpcStatus | undefined {
  if (typeof error !== "object" || error === null) return undefined;
  if (error instanceof ServerError) return { code: error.code, details: error.details };
  if ((error as { name?: unknown }).name !== "AbortError") return undefined;
  return abortKind === "shutdown"
    ? { code: Status.UNAVAILABLE, details: "the server is shutting down" }
    : { code: Status.CANCELLED, details: "The operation was cancelled" };
}

const plainText = /^[ -$&-~]*$/;

/** Encodes a `grpc-message` value: UTF-8, with `%` and all bytes outside printable ASCII percent-encoded. */
export function encodeGrpcMessage(text: string): string {
  if (plainText.test(text)) return text;
  let encoded = "";
  for (const byte of Buffer.from(text, "utf8")) {
    const isPlain = byte >= 0x20 && byte <= 0x7e && byte !== 0x25;
    encoded += isPlain ? String.fromCharCode(byte) : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}
