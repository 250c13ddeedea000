// gRPC status codes and transport-level failures. The SDK converts these to the error classes of errors.ts.

export const grpcStatus = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;

/**
 * How far a failed call got.
 * - `unsent`: the server did not process it. It was never sent, a GOAWAY excluded it, or a member refused its stream.
 * - `sent`: it may have reached the server, and no status was received.
 * - `answered`: the server returned this status.
 */
export type Progress = "unsent" | "sent" | "answered";

/** A failed gRPC call, as reported by `raw.forward` and `raw.forwardStream`. */
export class CallFailure extends Error {
  override readonly name = "CallFailure";
  /** The gRPC status code. It comes from the server only if `progress` is `answered`. */
  readonly status: number;
  /** Whether the server may have processed the call. */
  readonly progress: Progress;

  constructor(status: number, message: string, progress: Progress, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.status = status;
    this.progress = progress;
  }
}

/** The connection was closed because it failed the liveness check. */
export class LivenessFailure extends CallFailure {
  constructor(message: string) {
    super(grpcStatus.unavailable, message, "sent");
  }
}

/**
 * An HTTP/2 proxy failed the call itself, because it could not reach a member. The progress is `unsent` for a call
 * that was held back because of such a failure.
 */
export class ProxyFailure extends CallFailure {
  constructor(message: string, progress: Progress, cause?: unknown) {
    super(grpcStatus.unavailable, message, progress, cause);
  }
}

/** The call failed in this process, in middleware or on invalid metadata. Retrying on another member would not help. */
export class LocalFailure extends CallFailure {
  constructor(cause: unknown, progress: Progress) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    super(grpcStatus.internal, `gRPC call failed in the client: ${reason}`, progress, cause);
  }
}

/** Whether a member rejected the call, before processing it, because it has no leader. */
export const isNoLeader = ({ progress, message }: CallFailure): boolean =>
  progress === "answered" && message.startsWith("etcdserver: no leader");

/** The failure for a call whose signal has aborted. */
export const aborted = (progress: Progress): CallFailure =>
  new CallFailure(grpcStatus.canceled, "request aborted", progress);

/** The failure for a long-lived stream that the server closed with status OK. */
export const streamEnded = (): CallFailure =>
  new CallFailure(grpcStatus.unavailable, "stream closed by the server", "answered");

// grpc-js reports its own errors as gRPC statuses, with codes that a server also uses: an oversized response is
// RESOURCE_EXHAUSTED, although the request was applied. Only the text and the trailers show where a status came from.
// The texts below are those of the pinned grpc-js version.
const unsentText = /^(No connection established|Channel closed before call started)/;
/** A refusal fails the write first if the request is still being sent. */
const refusedText = /^(Stream refused by server|Write error: Stream closed with error code NGHTTP2_REFUSED_STREAM)$/;
const sizeLimitText = /^(Received message (larger than|that decompresses)|Attempted to send message with a size)/;
const malformedText =
  /^(No message received|Too many responses received|No status information|Response message parsing|Response uses an)/;
const httpStatusText = /^Received HTTP status code/;
/** grpc-js maps 502 to 504 to UNAVAILABLE, but Traefik can also report the loss of a member as 500. */
const httpServerErrorText = /^Received HTTP status code 500/;
const brokenText =
  /^(Received RST_STREAM|Call cancelled|Connection dropped|Bandwidth exhausted|Protocol not secure|Write (error|failed)|Failed to start HTTP|(read|write) E)/;

/** Unlike other proxies, Envoy reports its own errors as gRPC statuses. */
const envoyText = /^(no healthy upstream|upstream connect error)/;

const proxyHint = "; a proxy may have lost its connection to a member, so check the health of the members";

/** A non-OK status as reported by grpc-js. */
export interface ReceivedStatus {
  readonly code: number;
  readonly details: string;
  /** The trailers have a gRPC `content-type`, which shows that the server sent them. See http2-session.ts. */
  readonly hasServerTrailers: boolean;
  /** Whether REFUSED_STREAM proves that the call was not processed. From a proxy, it may not. */
  readonly isRefusalDefinite: () => boolean;
  readonly isStream: boolean;
}

/**
 * Determines how far a call got. A unary call is `answered` only on positive evidence, so an unrecognized error makes
 * the outcome of a write `unknown`. Streams carry no writes, and their status usually follows messages, so for them an
 * unrecognized status is taken to be the server's.
 */
export function classifyStatus(
  { code, details, hasServerTrailers, isRefusalDefinite, isStream }: ReceivedStatus,
  url: string,
): CallFailure {
  const text = `call to ${url} failed: ${details}`;
  const local = (status: number, progress: Progress): CallFailure => new CallFailure(status, text, progress);
  const fromProxy = (progress: Progress): CallFailure => new ProxyFailure(text + proxyHint, progress);
  // grpc-js passes the server's trailers along with these two.
  if (malformedText.test(details)) return local(grpcStatus.internal, "sent");
  if (httpServerErrorText.test(details)) return fromProxy("sent");
  if (httpStatusText.test(details)) return code === grpcStatus.unavailable ? fromProxy("sent") : local(code, "sent");
  if (code === grpcStatus.unavailable && envoyText.test(details)) return fromProxy("answered");
  if (hasServerTrailers || details.startsWith("etcdserver: ")) return new CallFailure(code, details, "answered");
  if (unsentText.test(details)) return local(grpcStatus.unavailable, "unsent");
  if (refusedText.test(details))
    return isRefusalDefinite() ? local(grpcStatus.unavailable, "unsent") : fromProxy("sent");
  if (sizeLimitText.test(details)) return local(grpcStatus.resourceExhausted, "sent");
  if (isStream && !brokenText.test(details)) return new CallFailure(code, details, "answered");
  return local(grpcStatus.unavailable, "sent");
}
