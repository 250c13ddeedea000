// `export`: prints the keys under a prefix in a format that `import` and the console read.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { exportKeys } from "../../console/transfer/export-keys.ts";
import { maxImportBytes } from "../../console/transfer/import-file.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { toBytes } from "../client/raw-text.ts";
import { flag } from "../flag.ts";

export const commands: readonly Command[] = [
  {
    name: "export",
    usage: "<prefix>",
    summary: "Prints the keys under a prefix and their values, for `import`",
    details:
      'All keys are read at one revision. The prefix "" exports every key. The output has no history, leases, users or ' +
      "roles; for those, use `snapshot save`.\n\nExample: quorate export config/ > config.jsonl",
    flags: [flag.string("format", "Format of the output: jsonl or yaml", "jsonl")],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const { flags, out } = context;
  const prefix = byteStringFrom(toBytes(context.onlyArgument('export takes one prefix, or "" for all keys')));
  const format = flags.string("format");
  if (format !== "jsonl" && format !== "yaml") throw badArguments(`invalid --format: ${format} is not jsonl or yaml`);
  if (flags.isGiven("write-out")) throw badArguments("export does not support --write-out; use --format");

  const bar = context.progressBar("export");
  // The bar would mix with output to the same terminal.
  const isShown = (context.io.output as Partial<NodeJS.WriteStream>).isTTY !== true;
  const onProgress = (keys: number): void => (isShown ? bar.update(0, `${keys} keys`) : undefined);
  let bytes = 0;
  try {
    const chunks = exportKeys(await context.client(), prefix, format, { call: context.callOptions, onProgress });
    for await (const chunk of chunks) {
      if (out.isGone) return;
      bytes += Buffer.byteLength(chunk);
      await out.write(chunk);
    }
  } finally {
    bar.clear();
  }
  if (bytes > maxImportBytes)
    context.warn(`The output exceeds the ${maxImportBytes} bytes that \`import\` reads. Import it in the console.`);
}
