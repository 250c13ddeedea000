// Reads a stream line by line. Unlike readline, it reads only on demand and distinguishes an unterminated last line
// from a complete one. Bytes that are not UTF-8 are kept, as in arguments (`raw-text.ts`).
import { fromBytes } from "../../lib/lossless-utf8.ts";

export class LineReader {
  readonly #chunks: AsyncIterator<Buffer | string>;
  #rest = Buffer.alloc(0);
  #isEnded = false;

  constructor(stream: NodeJS.ReadableStream) {
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>;
  }

  /** Returns the next line without its terminator, or `undefined` at EOF. An unterminated last line is not returned. */
  async next(): Promise<string | undefined> {
    for (;;) {
      const at = this.#rest.indexOf("\n");
      if (at >= 0) {
        const line = fromBytes(this.#rest.subarray(0, at));
        this.#rest = this.#rest.subarray(at + 1);
        return line.endsWith("\r") ? line.slice(0, -1) : line;
      }
      if (this.#isEnded) return undefined;
      const { done, value } = await this.#chunks.next();
      if (done) this.#isEnded = true;
      else this.#rest = Buffer.concat([this.#rest, Buffer.from(value)]);
    }
  }

  /** The input after the last line terminator. */
  get unterminated(): string {
    return fromBytes(this.#rest);
  }
}
