// Handles HEADERS, CONTINUATION, DATA and RST_STREAM frames according to the stream states of RFC 9113 section 5.1.
// Stream errors send RST_STREAM and are charged to the AbuseGuard. Connection errors are thrown.
import { readUint32 } from "../../../lib/bytes/wire-get.ts";
import { HeaderBlockReader } from "../hpack/header-block.ts";
import type { RequestHead } from "../hpack/request-head.ts";
import { errorCode, frameFlag } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";
import type { TransportLimits } from "../limits.ts";
import type { AbuseGuard } from "./abuse-guard.ts";
import type { H2Stream, StreamOwner } from "./h2-stream.ts";
import type { PeerSettings } from "./peer-settings.ts";
import type { StreamTable } from "./stream-table.ts";

/**
 * The connection window is replenished after at most this much data. On a slow link, a client's health checks wait behind
 * its upload, so only WINDOW_UPDATE shows it that the member is alive.
 */
const maxSilentBytes = 32 * 1024;

export interface RequestFramesOptions {
  readonly limits: TransportLimits;
  readonly streams: StreamTable;
  readonly guard: AbuseGuard;
  readonly settings: PeerSettings;
  /** Returns the owner of a new stream. It may respond synchronously. */
  readonly onRequest: (stream: H2Stream, head: RequestHead) => StreamOwner;
}

const longLivedResetWeight = 0.1;

export class RequestFrames {
  readonly #limits: TransportLimits;
  readonly #streams: StreamTable;
  readonly #guard: AbuseGuard;
  readonly #settings: PeerSettings;
  readonly #onRequest: RequestFramesOptions["onRequest"];
  readonly #headers: HeaderBlockReader;
  /** Flags from the HEADERS frame of the incomplete header block. */
  #openBlockEndsStream = false;
  #openBlockDependsOnItself = false;
  /** The connection's receive window. `#receivedBytes` counts the bytes received since the last WINDOW_UPDATE. */
  #receiveWindow: number;
  #receivedBytes = 0;
  /** Number of RST_STREAM frames received for streams that were already closed. */
  #lateResets = 0;
  #lateDataFrames = 0;
  /** The last stream ID of the final GOAWAY. Requests with a higher ID are ignored. */
  ignoreAboveId = Number.POSITIVE_INFINITY;

  constructor(options: RequestFramesOptions) {
    this.#limits = options.limits;
    this.#streams = options.streams;
    this.#guard = options.guard;
    this.#settings = options.settings;
    this.#onRequest = options.onRequest;
    this.#headers = new HeaderBlockReader(options.limits);
    this.#receiveWindow = options.limits.connectionWindowBytes;
  }

  /** The ID of the stream with an incomplete header block, or 0. */
  get openBlockStreamId(): number {
    return this.#headers.openStreamId;
  }

  onHeaders(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (id % 2 === 0) throw new ConnectionError(errorCode.protocolError, "HEADERS with an invalid client stream ID");
    let from = start;
    let to = end;
    if ((flags & frameFlag.padded) !== 0) {
      to = unpaddedEnd(bytes, start, end);
      from += 1;
    }
    let dependsOnItself = false;
    if ((flags & frameFlag.priority) !== 0) {
      if (to - from < 5) throw new ConnectionError(errorCode.frameSizeError, "HEADERS too short for priority fields");
      dependsOnItself = (readUint32(bytes, from) & 0x7fff_ffff) === id;
      from += 5;
    }
    const endsStream = (flags & frameFlag.endStream) !== 0;
    if ((flags & frameFlag.endHeaders) !== 0) {
      this.#onBlock(id, endsStream, dependsOnItself, bytes, from, to);
      return;
    }
    this.#openBlockEndsStream = endsStream;
    this.#openBlockDependsOnItself = dependsOnItself;
    this.#headers.begin(id, bytes, from, to);
  }

  onContinuation(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    // Stream ID 0 needs its own check, because `openStreamId` is also 0 when no block is open.
    if (id === 0 || this.#headers.openStreamId !== id) {
      throw new ConnectionError(errorCode.protocolError, "unexpected CONTINUATION frame");
    }
    this.#headers.continue(bytes, start, end);
    if ((flags & frameFlag.endHeaders) === 0) return;
    const block = this.#headers.complete();
    this.#onBlock(id, this.#openBlockEndsStream, this.#openBlockDependsOnItself, block, 0, block.length);
  }

  onData(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (id === 0) throw new ConnectionError(errorCode.protocolError, "DATA on stream 0");
    const length = end - start;
    this.#receiveOnConnection(length);
    let from = start;
    let to = end;
    if ((flags & frameFlag.padded) !== 0) {
      to = unpaddedEnd(bytes, start, end);
      from += 1;
    }
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      this.#onStrayData(id);
      return;
    }
    if (!stream.isReceiving) {
      this.#streams.fail(stream, errorCode.streamClosed);
      this.charge();
      return;
    }
    stream.receiveWindow -= length;
    if (stream.receiveWindow < 0) {
      this.#streams.fail(stream, errorCode.flowControlError);
      this.charge();
      return;
    }
    const isLast = (flags & frameFlag.endStream) !== 0;
    // Padding counts against flow control, so return it to the window immediately.
    if (to - from < length) stream.consumed(length - (to - from));
    if (stream.bodyBytesLeft >= 0) {
      stream.bodyBytesLeft -= to - from;
      if (stream.bodyBytesLeft < 0 || (isLast && stream.bodyBytesLeft > 0)) {
        this.#streams.fail(stream, errorCode.protocolError);
        this.charge();
        return;
      }
    }
    if (isLast) {
      this.#streams.onReceivedEnd(stream);
      stream.owner!.onData(bytes, from, to, true);
    } else if (to > from) stream.owner!.onData(bytes, from, to, false);
    else this.charge();
  }

  onRstStream(id: number, start: number, end: number): void {
    if (id === 0) throw new ConnectionError(errorCode.protocolError, "RST_STREAM on stream 0");
    if (end - start !== 4) throw new ConnectionError(errorCode.frameSizeError, "invalid RST_STREAM frame length");
    if (id > this.#streams.lastId) throw new ConnectionError(errorCode.protocolError, "RST_STREAM on an idle stream");
    const stream = this.#streams.get(id);
    this.charge(this.#resetWeightOf(stream));
    if (stream !== undefined) this.#streams.cancel(stream);
  }

  /**
   * Distinguishes ordinary cancellation from a rapid reset attack. A client that shuts down can reset thousands
   * of long-running calls at once. A reset that follows a response costs no more than a complete call, and etcd's Go
   * client ends every `KeepAliveOnce` and every watch stream with one.
   */
  #resetWeightOf(stream: H2Stream | undefined): number {
    if (stream === undefined) {
      this.#lateResets += 1;
      return this.#lateResets <= this.#streams.openedCount ? 0 : 1;
    }
    if (stream.hasSentData) return 0;
    // Clients reset every call that times out, so an overload would close their connections. A short deadline cancels a
    // handler without any reset, so only the stream limit, which counts orphaned handlers, can bound that work.
    if (stream.hasDeadline) return 0;
    return this.#streams.isLongLived(stream) ? longLivedResetWeight : 1;
  }

  /** Charges the AbuseGuard. Throws {@link ConnectionError} ENHANCE_YOUR_CALM if the limit is exceeded. */
  charge(weight = 1): void {
    if (!this.#guard.charge(weight))
      throw new ConnectionError(errorCode.enhanceYourCalm, "too many control or invalid frames");
  }

  /**
   * Replenishes the connection window on receipt. Stream windows and memory budgets bound the buffered data instead.
   */
  #receiveOnConnection(length: number): void {
    this.#receiveWindow -= length;
    if (this.#receiveWindow < 0)
      throw new ConnectionError(errorCode.flowControlError, "connection flow-control window exceeded");
    this.#receivedBytes += length;
    if (this.#receivedBytes < Math.min(this.#limits.connectionWindowBytes / 2, maxSilentBytes)) return;
    this.#streams.sendWindowUpdate(0, this.#receivedBytes);
    this.#receiveWindow += this.#receivedBytes;
    this.#receivedBytes = 0;
  }

  #onStrayData(id: number): void {
    if (id > this.#streams.lastId) throw new ConnectionError(errorCode.protocolError, "DATA on an idle stream");
    if (id > this.ignoreAboveId) return;
    if (this.#streams.closeReasonOf(id) === "by-us") {
      // The message of a call that is rejected at its headers is already in flight.
      this.#lateDataFrames += 1;
      if (this.#lateDataFrames <= this.#streams.openedCount) return;
    } else this.#streams.sendReset(id, errorCode.streamClosed);
    this.charge();
  }

  #onBlock(id: number, endsStream: boolean, dependsOnItself: boolean, block: Buffer, start: number, end: number): void {
    const stream = this.#streams.get(id);
    if (stream !== undefined) this.#onTrailers(stream, endsStream, block, start, end);
    else if (id <= this.#streams.lastId) this.#onLateHeaders(id, block, start, end);
    else this.#onNewRequest(id, endsStream, dependsOnItself, block, start, end);
  }

  #onTrailers(stream: H2Stream, endsStream: boolean, block: Buffer, start: number, end: number): void {
    const problem = this.#headers.readTrailers(block, start, end);
    if (!stream.isReceiving) {
      this.#streams.fail(stream, errorCode.streamClosed);
      this.charge();
    } else if (!endsStream || problem !== undefined || stream.bodyBytesLeft > 0) {
      this.#streams.fail(stream, errorCode.protocolError);
      this.charge();
    } else {
      this.#streams.onReceivedEnd(stream);
      stream.owner!.onEnd();
    }
  }

  #onLateHeaders(id: number, block: Buffer, start: number, end: number): void {
    const reason = this.#streams.closeReasonOf(id);
    if (reason === undefined)
      throw new ConnectionError(errorCode.protocolError, "stream ID is not greater than the previous one");
    if (reason !== "by-us") throw new ConnectionError(errorCode.streamClosed, "HEADERS on a closed stream");
    this.#headers.readTrailers(block, start, end);
    this.charge();
  }

  #onNewRequest(
    id: number,
    endsStream: boolean,
    dependsOnItself: boolean,
    block: Buffer,
    start: number,
    end: number,
  ): void {
    this.#streams.lastId = id;
    // Decode the block even if the request is rejected, to keep the HPACK dynamic table in sync.
    const head = this.#headers.readRequest(block, start, end);
    if (id > this.ignoreAboveId) return;
    if (this.#streams.isFull) {
      this.#streams.reject(id, errorCode.refusedStream);
      this.charge();
      return;
    }
    const hasProblem = head !== "too-large" && "problem" in head;
    if (hasProblem || dependsOnItself) {
      this.#streams.reject(id, errorCode.protocolError);
      this.charge();
      return;
    }
    const headersBytes = head === "too-large" ? 0 : head.sizeBytes;
    const { initialWindowBytes } = this.#settings;
    const stream = this.#streams.open(id, initialWindowBytes, this.#limits.streamWindowBytes, headersBytes);
    if (stream === undefined) {
      this.#streams.reject(id, errorCode.refusedStream);
      this.charge();
      return;
    }
    if (endsStream) stream.isReceiving = false;
    if (head === "too-large") {
      stream.sendHeaders(431, [], true);
      this.charge();
      return;
    }
    stream.bodyBytesLeft = head.contentLength;
    if (endsStream && head.contentLength > 0) {
      this.#streams.reset(stream, errorCode.protocolError);
      this.charge();
      return;
    }
    stream.owner = this.#onRequest(stream, head);
    if (endsStream && !stream.isClosed) stream.owner.onEnd();
  }
}

/** Returns the end of a padded frame's payload. The byte at `start` is the pad length. */
function unpaddedEnd(bytes: Buffer, start: number, end: number): number {
  if (end === start) throw new ConnectionError(errorCode.frameSizeError, "padded frame without a pad length");
  const paddedEnd = end - bytes[start]!;
  if (paddedEnd < start + 1) throw new ConnectionError(errorCode.protocolError, "pad length exceeds the frame payload");
  return paddedEnd;
}
