// gzip decompression of gRPC messages on the libuv thread pool. Decompression stops at the message size limit, which
// defends against decompression bombs.

import { gunzip } from "node:zlib";
import { Status } from "nice-grpc-common";
import { type Tenant, TenantQueue } from "../../../lib/collections/tenant-queue.ts";
import type { GrpcStatus } from "./grpc-status.ts";

/** Returns the error status for a compressed message in an unsupported encoding. The messages match grpc-go's. */
export function encodingFailure(encoding: string): GrpcStatus | undefined {
  if (encoding === "gzip") return undefined;
  if (encoding === "" || encoding === "identity") {
    return { code: Status.INTERNAL, details: "grpc: compressed flag set with identity or empty encoding" };
  }
  const details = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
  return { code: Status.UNIMPLEMENTED, details };
}

interface Decompression {
  readonly take: () => Uint8Array | undefined;
  readonly maxMessageBytes: number;
  readonly onDone: (result: Buffer | GrpcStatus) => void;
}

/**
 * Decompresses one message at a time per server. This bounds the memory used for decompression, and leaves the thread
 * pool available for WAL fsyncs. Connections take turns, and each stream queues at most one message.
 */
export class CompressionQueue {
  readonly #waiting = new TenantQueue<Decompression>();
  #isBusy = false;

  /**
   * Calls `onDone` with the decompressed message, or with the status that fails the call.
   *
   * @param take Returns the message when it reaches the front of the queue, or undefined if the call has ended. The
   *   call owns the message until then, so that ending the call frees it.
   */
  decompress(
    connection: Tenant,
    take: () => Uint8Array | undefined,
    maxMessageBytes: number,
    onDone: (result: Buffer | GrpcStatus) => void,
  ): void {
    this.#waiting.push(connection, { take, maxMessageBytes, onDone });
    if (!this.#isBusy) this.#next();
  }

  #next(): void {
    for (let job = this.#waiting.shift(); job !== undefined; job = this.#waiting.shift()) {
      const { take, maxMessageBytes, onDone } = job;
      const message = take();
      if (message === undefined) continue;
      this.#isBusy = true;
      gunzip(message, { maxOutputLength: maxMessageBytes }, (error, result) => {
        onDone(error === null ? result : decompressionFailure(error, maxMessageBytes));
        this.#next();
      });
      return;
    }
    this.#isBusy = false;
  }
}

function decompressionFailure(error: Error, maxMessageBytes: number): GrpcStatus {
  if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") {
    const details = `grpc: received message after decompression larger than max ${maxMessageBytes}`;
    return { code: Status.RESOURCE_EXHAUSTED, details };
  }
  return { code: Status.INTERNAL, details: `grpc: failed to decompress the received message: ${error.message}` };
}
