// Reads the files and the standard input of a command, up to a limit. A pipe or a device has no size to check beforehand.
import { closeSync, openSync, readSync } from "node:fs";
import { CommandError, exitStatus } from "./command-error.ts";

/** The largest request that a member can be set to accept. */
export const maxInputBytes = 32 * 1024 * 1024;
const chunkBytes = 64 * 1024;

export const inputTooLarge = (name: string, maxBytes: number): CommandError =>
  new CommandError(`failed to read ${name}: it exceeds the limit of ${maxBytes} bytes`, exitStatus.invalidInput);

/** @throws CommandError if the input exceeds `maxBytes`. */
export async function readStdin(input: NodeJS.ReadableStream, maxBytes = maxInputBytes): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of input) {
    chunks.push(Buffer.from(chunk));
    bytes += chunks.at(-1)!.length;
    if (bytes > maxBytes) throw inputTooLarge("stdin", maxBytes);
  }
  return Buffer.concat(chunks);
}

/** @throws CommandError if the file exceeds `maxBytes`, and the errors of `node:fs`. */
export function readLimitedFile(path: string, maxBytes = maxInputBytes): Buffer {
  const descriptor = openSync(path, "r");
  try {
    const [chunks, buffer] = [[] as Buffer[], Buffer.alloc(chunkBytes)];
    for (let bytes = 0; bytes <= maxBytes;) {
      const count = readSync(descriptor, buffer);
      if (count === 0) return Buffer.concat(chunks);
      chunks.push(Buffer.from(buffer.subarray(0, count)));
      bytes += count;
    }
    throw inputTooLarge(path, maxBytes);
  } finally {
    closeSync(descriptor);
  }
}
