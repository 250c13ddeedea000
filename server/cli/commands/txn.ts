// `txn`: reads comparisons, success requests and failure requests from stdin, each section ended by an empty line.
// Early EOF is an error, so a partial transaction is never sent.

import { rpcMethods, type wire } from "../../../sdk/internal.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { LineReader } from "../client/line-reader.ts";
import { isOpen, parseCompare, parseOperation } from "../client/txn-grammar.ts";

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
    flags: [flag.boolean("interactive", "Prompt for each section of the transaction", "false", "i")],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  if (context.args.length > 0) throw badArguments("txn command does not accept argument");
  const lines = new LineReader(context.io.input);
  const isInteractive = context.flags.boolean("interactive");
  const prompt = async (text: string): Promise<void> => {
    if (isInteractive) await context.out.write(`${text}\n`);
  };
  await prompt("compares:");
  const compare = await readPart(lines, async (line) => parseCompare(line));
  await prompt("success requests (get, put, del):");
  const success = await readPart(lines, parseOperation);
  await prompt("failure requests (get, put, del):");
  const failure = await readPart(lines, parseOperation);
  const request: wire.TxnRequest = { compare, success, failure };
  const response = await context.call(rpcMethods.kv.txn, request);
  await context.print({ kind: "txn", response });
}

async function readPart<Item>(lines: LineReader, parse: (line: string) => Promise<Item>): Promise<Item[]> {
  const items: Item[] = [];
  for (;;) {
    let line = await readLine(lines);
    while (isOpen(line)) line += `\n${await readLine(lines)}`;
    if (line.trim() === "") return items;
    items.push(await parse(line.trim()));
  }
}

async function readLine(lines: LineReader): Promise<string> {
  const line = await lines.next();
  if (line === undefined) throw new CommandError("EOF", exitStatus.invalidInput);
  return line;
}
