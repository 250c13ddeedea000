// Asks the user for a confirmation or a password. Prompts go to stderr, so that stdout contains only the command's output.
import { PassThrough } from "node:stream";
import { badArguments } from "./command-error.ts";
import type { Io } from "./io.ts";
import { LineReader } from "./line-reader.ts";

/** Returns whether the user answered yes. Any other answer, and the end of the input, mean no. */
export async function confirm(question: string, { input, errors }: Io): Promise<boolean> {
  errors.write(`${question} [y/N] `);
  const answer = await new LineReader(input).next();
  return /^y(es)?$/i.test(answer?.trim() ?? "");
}

/** Reads a password that ends at the first line break, or at the end of the input. */
export async function readPasswordLine(input: NodeJS.ReadableStream): Promise<string> {
  const line = await new LineReader(input).nextOrRest();
  if (line === undefined) throw badArguments("failed to read password: unexpected end of standard input");
  // A lone surrogate stands for a byte that is not UTF-8, which the request would replace.
  if (/[\0\p{Surrogate}]/u.test(line)) throw badArguments("failed to read password: it is not UTF-8 text");
  return line;
}

/** Reads from a terminal without echoing, or one line from a pipe. */
export async function promptPassword(message: string, { input, errors }: Io): Promise<string> {
  if (input.isTTY !== true) {
    errors.write(`${message} `);
    return readPasswordLine(input);
  }
  const { default: password } = await import("@inquirer/password");
  // The prompt ends its output stream, and stderr must stay open.
  const output = new PassThrough();
  output.pipe(errors, { end: false });
  try {
    return await password({ message, toggleMask: false }, { input, output });
  } catch (error) {
    // Ctrl-C or Ctrl-D.
    if ((error as Error).name === "ExitPromptError") throw badArguments("password prompt canceled");
    throw error;
  }
}
