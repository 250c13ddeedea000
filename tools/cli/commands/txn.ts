// `txn`: reads comparisons, success requests and failure requests from stdin, each section ended by an empty line.
// Early EOF is an error, so a partial transaction is never sent.

import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { LineReader } from "../client/line-reader.ts";
import { inputTooLarge, maxInputBytes } from "../client/read-input.ts";
import { isOpen } from "../client/split-words.ts";
import { parseCompare, parseOperation } from "../client/txn-grammar.ts";
import { flag } from "../flag.ts";

/** Far more than the operations of any transaction, so that values can have many lines. */
const maxLines = 100_000;

export const commands: readonly Command[] = [
  {
    name: "txn",
    summary: "Runs a transaction read from stdin",
    details: `The input has three sections, each ended by an empty line: comparisons, success requests and failure requests.

  mod("key") > "0"
  value("key") = "text"

  put key "text"
  get key --prefix

  del key

A comparison tests ver, create, mod, value or lease with =, !=, < or >.`,
    flags: [flag.boolean("interactive", "Prompt for each section of the transaction", "false", { short: "i" })],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  if (context.args.length > 0) throw badArguments("txn command does not accept argument");
  const isInteractive = context.flags.boolean("interactive");
  const sections = new SectionReader(context.io.input, isInteractive || context.io.input.isTTY === true);
  const prompt = async (text: string): Promise<void> => {
    if (isInteractive) await context.out.write(`${text}\n`);
  };
  await prompt("compares:");
  const compare = await sections.read(async (line) => parseCompare(line), true);
  await prompt("success requests (get, put, del):");
  const success = await sections.read(parseOperation);
  await prompt("failure requests (get, put, del):");
  const failure = await sections.read(parseOperation);
  const request: wire.TxnRequest = { compare, success, failure };
  const response = await context.call(rpcMethods.kv.txn, request);
  await context.print({ kind: "txn", response });
}

/** Reads the sections within the limits. */
class SectionReader {
  readonly #lines: LineReader;
  readonly #isInteractive: boolean;
  #lineCount = 0;
  #bytes = 0;

  constructor(input: NodeJS.ReadableStream, isInteractive: boolean) {
    this.#lines = new LineReader(input);
    this.#isInteractive = isInteractive;
  }

  /** A person learns of a mistake at once. Otherwise parsing, which is slow, waits until the section is known to fit. */
  async read<Item>(parse: (text: string) => Promise<Item>, isComparison = false): Promise<Item[]> {
    const [texts, items]: [string[], Item[]] = [[], []];
    let text = await this.#readItem(isComparison);
    for (; text !== undefined && text !== ""; text = await this.#readItem(isComparison)) {
      if (this.#isInteractive) items.push(await parse(text));
      else texts.push(text);
    }
    for (const each of texts) items.push(await parse(each));
    if (text === undefined) throw new CommandError("EOF", exitStatus.invalidInput);
    return items;
  }

  /** Returns a line, with those that continue a quoted string, or `undefined` at EOF. */
  async #readItem(isComparison: boolean): Promise<string | undefined> {
    const parts: string[] = [];
    for (;;) {
      const line = await this.#lines.next();
      if (line === undefined) return undefined;
      this.#bytes += Buffer.byteLength(line) + 1;
      if (this.#bytes > maxInputBytes) throw inputTooLarge("stdin", maxInputBytes);
      if (++this.#lineCount > maxLines) {
        throw new CommandError(
          `failed to read stdin: it exceeds the limit of ${maxLines} lines`,
          exitStatus.invalidInput,
        );
      }
      parts.push(line);
      if (!isOpen(parts.length > 1 ? `"${line}` : line, isComparison)) return parts.join("\n").trim();
    }
  }
}
