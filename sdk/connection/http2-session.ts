// Adjustments to the HTTP/2 session that grpc-js creates and does not expose.
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  constants,
  type OutgoingHttpHeaders,
  type Settings,
} from "node:http2";
import type { Socket } from "node:net";
import type { Channel } from "@grpc/grpc-js";
import { type WarningSource, warn } from "../internal/warn.ts";

/** The private fields in which grpc-js keeps a session until its first SETTINGS frame. */
interface ChannelInternals {
  readonly internalChannel?: {
    readonly wrappedSubchannels?: Iterable<{
      readonly child?: { readonly connector?: { readonly session?: ClientHttp2Session | null } };
    }>;
  };
}

/**
 * Calls `listener` once `channel` has created its session on `socket`, before any frame is read. The session is taken from
 * grpc-js, which is pinned, because runtimes differ: Bun's sockets do not refer to their session.
 */
export function onSession(channel: Channel, socket: Socket, listener: (session: ClientHttp2Session) => void): void {
  let isFound = false;
  const findSession = (): void => {
    const [subchannel] = (channel as unknown as ChannelInternals).internalChannel?.wrappedSubchannels ?? [];
    const session = subchannel?.child?.connector?.session;
    if (isFound || !session) return;
    isFound = true;
    socket.off("newListener", onNewListener);
    listener(session);
  };
  // The session's constructor adds listeners to the socket, and grpc-js stores the session when the constructor returns.
  const onNewListener = (): void => queueMicrotask(findSession);
  socket.on("newListener", onNewListener);
}

const watchPath = "/etcdserverpb.Watch/Watch";
/** RFC 9113 section 6.2. */
const headersFrameType = 1;

let hasWarned = false;

/** Warns once that {@link onSession} found nothing, which another runtime or an overridden version of grpc-js may cause. */
export function warnOfMissingSession(source: WarningSource): void {
  const effect =
    "keepalives of many leases may be late, refused writes have an unknown outcome, and some errors are less specific";
  if (!hasWarned) warn(source, "QuorateRuntimeWarning", `The HTTP/2 session is not accessible: ${effect}.`);
  hasWarned = true;
}

/** Reports the reason of a GOAWAY frame, which grpc-js discards. Quorate uses it to explain a rejected certificate. */
export function onGoaway(
  session: ClientHttp2Session,
  listener: (code: number, lastStreamId: number, debugData?: Buffer) => void,
): void {
  // grpc-js removes all listeners when SETTINGS arrives, so this one has to be added after that.
  session.once("remoteSettings", () => session.prependListener("goaway", listener));
}

/** A member's SETTINGS_MAX_HEADER_LIST_SIZE (`server/transport/limits.ts`), which is no other server's default. */
const memberHeaderListBytes = 65_537;

/**
 * Reports whether the HTTP/2 connection ends at a Quorate server. Settings apply to one hop, so this also reveals the
 * proxies that change no header, such as HAProxy.
 */
export function onPeerKnown(session: ClientHttp2Session, listener: (isMember: boolean) => void): void {
  session.once("remoteSettings", ({ maxHeaderListSize }) => listener(maxHeaderListSize === memberHeaderListBytes));
}

/** Reports the server's limit of concurrent streams, and each change of it. */
export function onStreamLimit(session: ClientHttp2Session, listener: (maxStreams: number) => void): void {
  const onSettings = ({ maxConcurrentStreams }: Settings): void => listener(maxConcurrentStreams ?? Infinity);
  // As in `onGoaway`, a lasting listener can be added only after the first SETTINGS.
  session.once("remoteSettings", (settings) => {
    onSettings(settings);
    session.on("remoteSettings", onSettings);
  });
}

export interface RefusalTracker {
  /** Observes a new stream until it closes. */
  add(stream: ClientHttp2Stream): void;
  /** Whether any stream has ended with REFUSED_STREAM although it was sent, and no GOAWAY excludes it. */
  hasAmbiguousRefusal(): boolean;
}

/**
 * HAProxy refuses a stream when its server disconnects, also after the server has processed the request; see
 * test/compat/upstream/haproxy-refuses-stream-after-forwarding.sh.
 */
export function trackRefusals(session: ClientHttp2Session): RefusalTracker {
  let lastStreamId = Number.POSITIVE_INFINITY;
  onGoaway(session, (_code, id) => {
    lastStreamId = id;
  });
  const isAmbiguous = ({ id = 0, rstCode }: ClientHttp2Stream): boolean =>
    rstCode === constants.NGHTTP2_REFUSED_STREAM && id <= lastStreamId;
  const openStreams = new Set<ClientHttp2Stream>();
  let wasAmbiguous = false;
  return {
    add(stream) {
      openStreams.add(stream);
      // After any GOAWAY, Node.js itself refuses the streams whose headers it has not written yet.
      stream.on("frameError", (frameType) => {
        if (frameType === headersFrameType) openStreams.delete(stream);
      });
      stream.on("close", () => {
        if (openStreams.delete(stream) && isAmbiguous(stream)) wasAmbiguous = true;
      });
    },
    // A failed write can end a call before its stream emits `close`.
    hasAmbiguousRefusal: () => wasAmbiguous || openStreams.values().some(isAmbiguous),
  };
}

/** Counts responses as they arrive. On a slow link, one message may outlast any timeout. */
export interface ResponseCounts {
  /** The data of all streams, plus one for each block of response headers. */
  bytes: number;
  /** The data of watch streams. */
  watchBytes: number;
}

/**
 * Lets streaming calls send many messages per event loop iteration. grpc-js waits until each message has been flushed
 * before it writes the next, so in a busy process a batch of keepalives would take longer than the leases last.
 * Write errors still end the call, because they close the stream.
 *
 * Also adds a gRPC `content-type` to the trailers of unary calls. Without it, a status that follows response headers
 * cannot be told from one that grpc-js generates.
 */
export function adjustRequests(
  session: ClientHttp2Session,
  counts: ResponseCounts,
  onStream: (stream: ClientHttp2Stream) => void,
): void {
  // dd-trace wraps the method of each session, which would create a span for each periodic call.
  const request = (Object.getPrototypeOf(session) as ClientHttp2Session).request.bind(session);
  session.request = (sent, options) => {
    const stream = request(sent, options);
    // grpc-js never passes the headers as an array.
    const headers = sent as OutgoingHttpHeaders | undefined;
    onStream(stream);
    const isWatch = headers?.[":path"] === watchPath;
    stream.once("response", () => counts.bytes++);
    stream.on("data", ({ length }: Buffer) => {
      counts.bytes += length;
      if (isWatch) counts.watchBytes += length;
    });
    const isUnary = headers?.["grpc-timeout"] !== undefined;
    if (isUnary) return stream.once("trailers", (trailers) => (trailers["content-type"] ??= "application/grpc"));
    const write = stream.write.bind(stream);
    stream.write = (chunk: Uint8Array, onWritten?: unknown) => {
      if (typeof onWritten === "function") process.nextTick(onWritten);
      return write(chunk);
    };
    return stream;
  };
}
