// Reads a stream line by line. Unlike readline, it reads only on demand and distinguishes an unterminated last line
// from a complete one. Bytes that are not UTF-8 are kept, as in arguments (`raw-text.ts`).
import { fromBytes } from "../../lib/lossless-utf8.ts";
import { inputTooLarge, maxInputBytes } from "./read-input.ts";

export class LineReader {
  readonly #chunks: AsyncIterator<Buffer | string>;
  /** The start of the current line, in chunks without a terminator. */
  #start: Buffer[] = [];
  #startBytes = 0;
  #rest = Buffer.alloc(0);
  #isEnded = false;

  constructor(stream: NodeJS.ReadableStream) {
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>;
  }

  /**
   * Returns the next line without its terminator, or `undefined` at EOF. An unterminated last line is not returned.
   *
   * @throws CommandError if the line exceeds the limit of an input.
   */
  async next(): Promise<string | undefined> {
    for (;;) {
      const at = this.#rest.indexOf("\n");
      if (at >= 0) {
        const line = fromBytes(Buffer.concat([...this.#start, this.#rest.subarray(0, at)]));
        [this.#start, this.#startBytes] = [[], 0];
        this.#rest = this.#rest.subarray(at + 1);
        return line.endsWith("\r") ? line.slice(0, -1) : line;
      }
      if (this.#isEnded) return undefined;
      this.#start.push(this.#rest);
      this.#startBytes += this.#rest.length;
      this.#rest = Buffer.alloc(0);
      if (this.#startBytes > maxInputBytes) throw inputTooLarge("a line of stdin", maxInputBytes);
      const { done, value } = await this.#chunks.next();
      if (done) this.#isEnded = true;
      else this.#rest = Buffer.from(value);
    }
  }

  /** The input after the last line terminator. */
  get unterminated(): string {
    return fromBytes(Buffer.concat([...this.#start, this.#rest]));
  }
}
