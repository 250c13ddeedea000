// Reads a stream line by line. Unlike readline, it reads only on demand and distinguishes an unterminated last line
// from a complete one. Bytes that are not UTF-8 are kept, as in arguments (`raw-text.ts`).

import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";
import { fromBytes } from "../../../lib/text/lossless-utf8.ts";
import { CommandError, exitStatus } from "./command-error.ts";
import { inputTooLarge, maxInputBytes } from "./read-input.ts";

export class LineReader {
  readonly #chunks: AsyncIterator<Buffer | string>;
  /** The start of the current line, in chunks without a terminator. */
  #start: Buffer[] = [];
  #startBytes = 0;
  #rest = Buffer.alloc(0);
  #isEnded = false;
  #isFirstLine = true;

  constructor(stream: NodeJS.ReadableStream) {
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>;
  }

  /**
   * Returns the next line without its terminator, or `undefined` at EOF. An unterminated last line is not returned.
   *
   * @throws CommandError if the line exceeds the limit of an input, or if the input is UTF-16.
   */
  async next(): Promise<string | undefined> {
    for (;;) {
      const at = this.#rest.indexOf("\n");
      if (at >= 0) {
        const line = this.#decode(this.#rest.subarray(0, at));
        this.#isFirstLine = false;
        [this.#start, this.#startBytes] = [[], 0];
        this.#rest = this.#rest.subarray(at + 1);
        return line;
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

  /** Like {@link next}, but also returns an unterminated last line. Call it once. */
  async nextOrRest(): Promise<string | undefined> {
    return (await this.next()) ?? (this.#decode(this.#rest) || undefined);
  }

  /** Returns the current line, which ends with `end`. */
  #decode(end: Buffer): string {
    const bytes = Buffer.concat([...this.#start, end]);
    const marked = this.#isFirstLine ? getBOMEncoding(bytes) : null;
    if (marked?.startsWith("utf-16")) {
      throw new CommandError("failed to read stdin: it is UTF-16; save it as UTF-8", exitStatus.invalidInput);
    }
    return fromBytes(marked === null ? bytes : bytes.subarray(3)).replace(/\r$/, "");
  }
}
