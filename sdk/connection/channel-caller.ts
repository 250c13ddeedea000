// Makes unary calls, each on a stream of its own, and streaming calls, and classifies the statuses of the channel. It uses the `Channel` of grpc-js,
// because the clients above it add half to the CPU time of a call. Tracers also wrap those clients, and have no public way
// for a library to suppress the spans of its periodic calls.
import { Metadata, type StatusObject } from "@grpc/grpc-js";
import { asBuffer } from "../../lib/bytes/byte-string.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { PendingCall } from "../internal/transport.ts";
import { ChannelStream } from "./channel-stream.ts";
import type { Dialed } from "./dialer.ts";
import { type CallFailure, classifyStatus, grpcStatus, LocalFailure } from "./grpc-status.ts";

/**
 * Asks a member to send the response headers early if the call is slow. A member that does so repeats the header in every
 * response (`server/transport/grpc/grpc-request.ts`).
 */
export const ackHeader = "quorate-ack-after";

/** grpc-js reports a message that it has no decompressor for as a status without a code or details. */
export function withCode(status: StatusObject): StatusObject {
  if (status.code !== undefined) return status;
  const details = "Response uses an unsupported grpc-encoding (supported: gzip, deflate)";
  return { ...status, code: grpcStatus.internal, details };
}

const noMessage = { code: grpcStatus.unimplemented, details: "No message received" };

type HeaderList = readonly (readonly [name: string, value: string | Uint8Array])[];

/** Receives what middleware can see of a call. */
export interface CallObserver {
  onHeaders(headers: Metadata): void;
  onStatus(status: StatusObject): void;
}

export class ChannelCaller {
  readonly #dialed: Dialed;
  readonly #url: string;
  readonly #clock: Clock;
  #hasAcks = false;

  constructor(dialed: Dialed, url: string, clock: Clock) {
    this.#dialed = dialed;
    this.#url = url;
    this.#clock = clock;
  }

  /** Converts a status other than OK, of a unary call or a stream. */
  classify({ code, details }: Omit<StatusObject, "metadata">, contentType: unknown, isStream: boolean): CallFailure {
    const hasServerTrailers = String(contentType).startsWith("application/grpc");
    const isRefusalDefinite = this.#dialed.areRefusalsDefinite;
    return classifyStatus({ code, details, hasServerTrailers, isRefusalDefinite, isStream }, this.#url);
  }

  #createCall(path: string, headers: HeaderList) {
    const metadata = new Metadata();
    try {
      for (const [name, value] of headers) metadata.add(name, typeof value === "string" ? value : Buffer.from(value));
      return { call: this.#dialed.channel.createCall(path, Infinity, null, null, null), metadata };
    } catch (error) {
      // The metadata is invalid, or the channel is closed.
      return new LocalFailure(error, "unsent");
    }
  }

  /** Starts a bidirectional stream, and returns its responses. */
  stream(
    path: string,
    messages: AsyncIterable<Uint8Array>,
    headers: HeaderList,
    signal: AbortSignal,
  ): AsyncIterator<Uint8Array> {
    const created = this.#createCall(path, headers);
    if (created instanceof LocalFailure) return { next: () => Promise.reject(created) };
    const toFailure = (status: StatusObject): CallFailure =>
      this.classify(withCode(status), status.metadata.get("content-type"), true);
    return new ChannelStream(created.call, created.metadata, messages, signal, toFailure);
  }

  unary(path: string, message: Uint8Array, headers: HeaderList, observer?: CallObserver): PendingCall {
    const created = this.#createCall(path, headers);
    if (created instanceof LocalFailure) return { response: Promise.reject(created), cancel: () => "unsent" };
    const { call, metadata } = created;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    let response: Uint8Array | undefined;
    let isEnded = false;
    let sentMs: number | undefined = this.#clock.nowMs();
    const onMetadata = (received: Metadata): void => {
      sentMs = undefined;
      this.#hasAcks ||= received.get(ackHeader).length > 0;
    };
    call.start(metadata, {
      onReceiveMetadata(received) {
        onMetadata(received);
        observer?.onHeaders(received);
      },
      onReceiveMessage(received: Uint8Array) {
        if (response !== undefined) call.cancelWithStatus(grpcStatus.unimplemented, "Too many responses received");
        response = received;
        // An unread second message would hold back the status forever.
        call.startRead();
      },
      onReceiveStatus: (received) => {
        const isEmpty = received.code === grpcStatus.ok && response === undefined;
        const status = isEmpty ? { ...received, ...noMessage } : withCode(received);
        isEnded = true;
        onMetadata(status.metadata);
        observer?.onStatus(status);
        if (status.code === grpcStatus.ok) resolve(response!);
        else reject(this.classify(status, status.metadata.get("content-type"), false));
      },
    });
    call.startRead();
    call.sendMessageWithContext({}, asBuffer(message));
    call.halfClose();
    const cancel = (): "sent" => {
      if (!isEnded) call.cancelWithStatus(grpcStatus.canceled, "Cancelled on client");
      // grpc-js may send even a call that is canceled in the tick in which it was started.
      return "sent";
    };
    return { response: promise, cancel, unacknowledgedSinceMs: () => (this.#hasAcks ? sentMs : undefined) };
  }
}
