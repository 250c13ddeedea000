// Reads the files and the standard input of a command, up to a limit. A pipe or a device has no size to check beforehand.

import { closeSync, openSync, readSync } from "node:fs";
import { type KeyPair, readKeyPair } from "../../../lib/net/key-pair.ts";
import { decodePem, type PemKind } from "../../../lib/net/pem.ts";
import { decodeFile } from "../../../lib/text/decode.ts";
import { badArguments, CommandError, exitStatus } from "./command-error.ts";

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
function readLimitedFile(path: string, maxBytes = maxInputBytes): Buffer {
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

/** Runs `read`, and adds `name` to its error. */
function reading<Result>(name: string, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    if (error instanceof CommandError) throw error;
    const message = `failed to read ${name}: ${(error as Error).message}`;
    throw error instanceof TypeError ? new CommandError(message, exitStatus.invalidInput) : badArguments(message);
  }
}

/** Reads a file that the command line names. @throws CommandError if it is unreadable, too large or not text. */
export const readTextFile = (path: string, maxBytes?: number, decode = decodeFile): string =>
  reading(path, () => decode(readLimitedFile(path, maxBytes)));

/** Like {@link readTextFile}, but the path `-` stands for `input`. */
export async function readText(
  input: NodeJS.ReadableStream,
  path: string,
  maxBytes?: number,
  decode = decodeFile,
): Promise<string> {
  if (path !== "-") return readTextFile(path, maxBytes, decode);
  const bytes = await readStdin(input, maxBytes);
  return reading("stdin", () => decode(bytes));
}

/** @throws CommandError if a file is unreadable or has other content, or the two do not belong together. */
export const readKeyPairFiles = (certFile: string, keyFile: string): KeyPair<Buffer> =>
  readKeyPair(certFile, keyFile, { readFile: readLimitedFile, naming: (_, path, step) => reading(path, step) });

export const readPemFile = (path: string, kind: PemKind): Buffer =>
  reading(path, () => decodePem(readLimitedFile(path), kind));
