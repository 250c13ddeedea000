// A pre-encoded response message. Services return one when they encode messages themselves or send the same bytes to
// many calls, such as one watch event to many watchers.

export class EncodedMessage {
  /** The message is the concatenation of these chunks. They must not be modified. Their sole owner may drop them after use. */
  chunks: readonly Uint8Array[];
  readonly sizeBytes: number;
  /**
   * Whether the handler accounts for the chunks' memory until it is asked for its next message. The message is then not
   * charged to the send quota, which would count bytes that many calls share once for each of them.
   */
  readonly isCharged: boolean;

  constructor(chunks: readonly Uint8Array[], isCharged = false) {
    this.isCharged = isCharged;
    this.chunks = chunks;
    let sizeBytes = 0;
    for (const chunk of chunks) sizeBytes += chunk.length;
    this.sizeBytes = sizeBytes;
  }

  /** Returns the message as a single buffer, for in-process calls. */
  toBytes(): Uint8Array {
    return this.chunks.length === 1 ? this.chunks[0]! : Buffer.concat(this.chunks);
  }
}
