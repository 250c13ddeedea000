// Reads a password from a terminal without echoing it, or as one line from a pipe.
import { badArguments } from "./command-error.ts";
import type { Io } from "./io.ts";
import { LineReader } from "./line-reader.ts";

/** Prompts on stderr, so that stdout contains only the command's output. */
export async function promptPassword(message: string, { input, errors }: Io): Promise<string> {
  if (input.isTTY !== true) {
    errors.write(`${message} `);
    const line = await new LineReader(input).next();
    if (line === undefined) throw badArguments("failed to read password: unexpected end of standard input");
    return line;
  }
  const { default: password } = await import("@inquirer/password");
  try {
    return await password({ message, toggleMask: false }, { input, output: errors });
  } catch (error) {
    // Ctrl-C or Ctrl-D.
    if ((error as Error).name === "ExitPromptError") throw badArguments("password prompt canceled");
    throw error;
  }
}
