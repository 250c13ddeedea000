// Reads a stream line by line. Unlike readline, it reads only on demand and distinguishes an unterminated last line
// from a complete one.
import { StringDecoder } from "node:string_decoder";

export class LineReader {
  readonly #chunks: AsyncIterator<Buffer | string>;
  readonly #decoder = new StringDecoder("utf8");
  #rest = "";
  #isEnded = false;

  constructor(stream: NodeJS.ReadableStream) {
    this.#chunks = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>;
  }

  /** Returns the next line without its terminator, or `undefined` at EOF. An unterminated last line is not returned. */
  async next(): Promise<string | undefined> {
    for (;;) {
      const at = this.#rest.indexOf("\n");
      if (at >= 0) {
        const line = this.#rest.slice(0, at);
        this.#rest = this.#rest.slice(at + 1);
        return line.endsWith("\r") ? line.slice(0, -1) : line;
      }
      if (this.#isEnded) return undefined;
      const { done, value } = await this.#chunks.next();
      if (done) {
        this.#isEnded = true;
        this.#rest += this.#decoder.end();
      } else this.#rest += typeof value === "string" ? value : this.#decoder.write(value);
    }
  }

  /** The input after the last line terminator. */
  get unterminated(): string {
    return this.#rest;
  }
}
