// What a connection needs from the network. Timeouts, liveness detection and retries are all above this interface, so
// tests and the simulator can replace it and still run them.

export type Headers = { readonly [name: string]: string };

/** The time after which a member acknowledges a slow call that came through a proxy, as a share of the liveness timeout. */
export const ackDelayShare = 0.2;

export interface UnaryRequest {
  readonly path: string;
  readonly message: Uint8Array;
  /** Must not change afterwards: a pipeline sends it only if it differs from that of the previous call. */
  readonly metadata: Headers;
  /** Sent to the member. The caller enforces it. */
  readonly timeoutMs: number;
  /** A linearizable `Range` of one key at the current revision, which may share a txn with others. */
  readonly isBatchable?: boolean | undefined;
}

/** A unary call. It takes no AbortSignal, because creating one costs more than a pipelined call. */
export interface PendingCall {
  readonly response: Promise<Uint8Array>;
  /**
   * May be set when the response arrives: the caller should resume only once it resolves. The call has already ended, so
   * a timeout or an abort in between does not make its outcome unknown.
   */
  readonly delay?: Promise<void> | undefined;
  /**
   * Returns when the call was sent, while its member has not acknowledged it. Returns undefined if the members are not
   * known to acknowledge slow calls, or are reached directly.
   */
  unacknowledgedSinceMs?(): number | undefined;
  /** Cancels the call unless it has ended, and returns whether the member may have started it. */
  cancel(): "sent" | "unsent";
}

/** Carries gRPC calls to one member, as encoded messages. Calls fail with a `CallFailure`. */
export interface Transport {
  /** Whether the HTTP/2 connection ends at a Quorate server. Otherwise it ends at a proxy or at etcd. */
  readonly isDirect: boolean;
  /** Increases whenever data arrives from a member. */
  readonly bytesRead: number;
  /** Also increases with the frames that a proxy sends by itself. */
  readonly socketBytesRead?: number;
  /** How many concurrent calls and streams it can carry. At most the server's limit of streams. */
  readonly maxStreams: number;
  /** Increases whenever data arrives on a watch stream, if the transport can tell before a message is complete. */
  readonly watchBytesRead?: number;
  /** Whether an open pipeline offers the method, which also shows that the member implements it. */
  isPipelined?(path: string): boolean;
  unary(request: UnaryRequest): PendingCall;
  /** Opens a bidirectional stream. */
  stream(
    path: string,
    messages: AsyncIterable<Uint8Array>,
    headers: Headers,
    signal: AbortSignal,
  ): AsyncIterator<Uint8Array>;
  /** Stops accepting calls. Those that have reached the socket continue. */
  close(): void;
  /** Closes the socket at once, and calls `onClosed` asynchronously. */
  destroy(onClosed: () => void): void;
}

/**
 * Connects to a member.
 *
 * @param signal Cancels the attempt. It has no effect once the promise has resolved.
 * @param onDisconnect Called with the reason when the transport stops accepting calls.
 */
export type Connect = (signal: AbortSignal, onDisconnect: (reason: string) => void) => Promise<Transport>;

/** Returns how to connect to the endpoint `url`: a replacement for `grpc`, or a wrapper around it. */
export type Dial = (url: string, grpc: Connect) => Connect;
