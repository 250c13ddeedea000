// A pre-encoded response message. Services return one when they encode messages themselves or send the same bytes to
// many calls, such as one watch event to many watchers.

export class EncodedMessage {
  /** The message is the concatenation of these chunks. They must not be modified. */
  readonly chunks: readonly Uint8Array[];
  readonly sizeBytes: number;

  constructor(chunks: readonly Uint8Array[]) {
    this.chunks = chunks;
    let sizeBytes = 0;
    for (const chunk of chunks) sizeBytes += chunk.length;
    this.sizeBytes = sizeBytes;
  }

  /** Returns the message as a single buffer, for transports that do not support this class. */
  toBytes(): Uint8Array {
    return this.chunks.length === 1 ? this.chunks[0]! : Buffer.concat(this.chunks);
  }
}
