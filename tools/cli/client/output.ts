// Standard output of a client command. A file or a pipe gets strings and bytes unchanged, and a terminal gets them with
// control characters escaped. EPIPE is ignored, so that `quorate get | head` exits quietly.

import type { Writable } from "node:stream";
import { escapeControlsInLines } from "../../../lib/text/escape-controls.ts";
import { CommandError, exitStatus } from "./command-error.ts";

export class Output {
  readonly #stream: Writable;
  #isGone = false;
  #failure: Error | undefined;

  constructor(stream: Writable) {
    this.#stream = stream;
    stream.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code !== "EPIPE") this.#failure = error;
      this.#isGone = true;
    });
  }

  /** True once the reader has closed the pipe, or a write has failed. */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** Writes `content` and waits for `drain` if the stream's buffer is full (backpressure). */
  write(content: string | Uint8Array): Promise<void> {
    if ((this.#stream as Partial<NodeJS.WriteStream>).isTTY !== true) return this.writeUnescaped(content);
    return this.writeUnescaped(escapeControlsInLines(Buffer.from(content).toString()));
  }

  /** Like {@link write}, for text with colors. The caller must have escaped the rest. */
  async writeUnescaped(content: string | Uint8Array): Promise<void> {
    this.check();
    if (this.#isGone || content.length === 0) return;
    if (this.#stream.write(content)) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        this.#stream.off("drain", done).off("error", done).off("close", done);
        resolve();
      };
      this.#stream.on("drain", done).on("error", done).on("close", done);
    });
  }

  /** @throws CommandError if a write has failed, for example because the disk is full. */
  check(): void {
    if (this.#failure === undefined) return;
    throw new CommandError(`failed to write the output: ${this.#failure.message}`, exitStatus.io);
  }

  /** Resolves when all buffered output has been written. */
  async flush(): Promise<void> {
    if (this.#isGone || this.#stream.writableLength === 0) return;
    await new Promise<void>((resolve) => {
      this.#stream.write("", () => resolve());
      this.#stream.once("error", () => resolve());
    });
  }
}
