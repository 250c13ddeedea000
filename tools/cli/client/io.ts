// The streams and environment of a command. They are injected so that tests can run commands in process.
import type { Readable, Writable } from "node:stream";
import type { Environment } from "./flag-values.ts";

export interface Io {
  /** Standard input. `isTTY` and `setRawMode` are present on a terminal. */
  readonly input: Readable & Partial<Pick<NodeJS.ReadStream, "isTTY" | "setRawMode">>;
  readonly output: Writable;
  /** Standard error: errors, warnings, prompts and progress. */
  readonly errors: Writable;
  readonly environment: Environment;
}

/** Returns the streams and environment of the current process. */
export const processIo = (): Io => ({
  input: process.stdin,
  output: process.stdout,
  errors: process.stderr,
  environment: process.env,
});
