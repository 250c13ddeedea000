// DNS over TCP framing: each message has a two-byte length prefix.

export class MessageReader {
  readonly #take: (message: Buffer) => void;
  #rest: Buffer = Buffer.alloc(0);
  #isHeld = false;

  constructor(take: (message: Buffer) => void) {
    this.#take = take;
  }

  read(bytes: Buffer): void {
    this.#rest = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes]);
    while (!this.#isHeld && this.#rest.length >= 2) {
      const end = 2 + this.#rest.readUInt16BE(0);
      if (this.#rest.length < end) return;
      const message = this.#rest.subarray(2, end);
      this.#rest = this.#rest.subarray(end);
      this.#take(message);
    }
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** Pauses delivery, including messages already buffered, until {@link resume}. */
  hold(): void {
    this.#isHeld = true;
  }

  resume(): void {
    this.#isHeld = false;
    this.read(Buffer.alloc(0));
  }
}

export function prefixed(message: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(message.length + 2);
  bytes.writeUInt16BE(message.length, 0);
  message.copy(bytes, 2);
  return bytes;
}
