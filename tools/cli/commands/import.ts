// `import`: writes the keys of a file from `export`, the console, Consul or etcdctl.

import { byteStringFrom } from "../../../server/lib/byte-string.ts";
import type { ImportKind, ImportResponse } from "../../console/shared/transfer.ts";
import { type Entry, InvalidFileError } from "../../console/transfer/entry.ts";
import { importFormats, maxImportBytes, readImportFile } from "../../console/transfer/import-file.ts";
import { importKeys } from "../../console/transfer/import-keys.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { toBytes } from "../client/raw-text.ts";
import { readText } from "../client/read-input.ts";
import { flag } from "../flag.ts";
import { checkOutputFormat, lines, print, table } from "../printers/report.ts";

export const commands: readonly Command[] = [
  {
    name: "import",
    usage: "<file>",
    summary: "Writes the keys of a file from `export`, `consul kv export` or `etcdctl get -w json`",
    details:
      "<file> has at most 256 MiB, and - is standard input. The whole file is checked before the first write. Keys that " +
      "are not in the file stay as they are. A key that another client changes during the import is kept and reported, " +
      "with exit status 7. The keys are not written in one transaction; to resume an interrupted import, run it again.\n\n" +
      "Example: quorate import config.jsonl --dry-run",
    flags: [
      flag.boolean("dry-run", "Print what would change, and write nothing"),
      flag.string("add-prefix", "Prefix to put before every key of the file"),
      flag.string("format", `Format of the file: ${importFormats.join(", ")} (default: from its content)`),
      flag.boolean(
        "leased",
        "Also write keys that had or have a lease; existing ones keep it, and new ones never expire",
      ),
      flag.integer("max-txn-ops", "The cluster's limit of operations in a transaction", "128"),
      flag.boolean("without-end", 'Accept a file without the "end" entry of an export, such as one written by hand'),
    ],
    run,
  },
];

type Result = Omit<ImportResponse, "end">;

const actionTexts: { readonly [Kind in ImportKind]: string } = {
  new: "create",
  different: "overwrite",
  same: "keep (same value)",
  leased: "skip (had or has a lease; see --leased)",
  newer: "skip (changed during the import)",
};

async function run(context: CommandContext): Promise<void> {
  checkOutputFormat(context);
  const entries = await readFile(context, context.onlyArgument("import takes one file, or - for standard input"));
  // This sends every value, so it also finds one that is too large for the cluster.
  const preview = await runPass(context, entries, undefined);
  const isDryRun = context.flags.boolean("dry-run");
  const isWriting = !isDryRun && preview.counts.new + preview.counts.different > 0;
  const { counts, examples } = isWriting ? await runPass(context, entries, preview.revision) : preview;

  const { revision } = preview;
  const keys = examples.map(({ name, kind }) => ({ key: name, kind }));
  await print(context, { isDryRun, revisionBefore: revision, counts, examples: keys }, () => {
    const rows = (Object.keys(counts) as ImportKind[])
      .filter((kind) => counts[kind] > 0)
      .map((kind) => [actionTexts[kind], counts[kind], keys.find((example) => example.kind === kind)?.key ?? ""]);
    const written = `${counts.new + counts.different} of ${entries.length} keys`;
    const summary = isDryRun ? `Dry run: would write ${written}.` : `Wrote ${written}, after revision ${revision}.`;
    return (rows.length === 0 ? "" : table(["Action", "Keys", "First key"], rows)) + lines([summary]);
  });
  if (counts.newer > 0) throw new SilentExit(exitStatus.conflict);
}

async function readFile(context: CommandContext, path: string): Promise<readonly Entry[]> {
  const { flags } = context;
  const format = importFormats.find((name) => name === flags.string("format"));
  if (format === undefined && flags.isGiven("format"))
    throw badArguments(`invalid --format: ${flags.string("format")} is not one of ${importFormats.join(", ")}`);
  const text = await readText(context.io.input, path, maxImportBytes);
  const bar = context.progressBar("check");
  try {
    const onProgress = (fraction: number): void => bar.update(fraction, "of the file");
    const file = readImportFile(text, { format, isEndOptional: flags.boolean("without-end"), onProgress });
    if (file.flagged)
      context.warn(`Ignoring Consul's flags of ${file.flagged} of the keys; their values are imported.`);
    const prefix = byteStringFrom(toBytes(flags.string("add-prefix")));
    return file.entries.map((entry) => ({ ...entry, key: prefix + entry.key }));
  } catch (error) {
    if (!(error instanceof InvalidFileError)) throw error;
    throw new CommandError(
      `failed to import ${path === "-" ? "stdin" : path}: ${error.message}`,
      exitStatus.invalidInput,
    );
  } finally {
    bar.clear();
  }
}

/** Compares the entries with the cluster. With `until`, the revision of an earlier comparison, it also writes them. */
async function runPass(context: CommandContext, entries: readonly Entry[], until: number | undefined): Promise<Result> {
  const client = await context.client();
  const bar = context.progressBar(until === undefined ? "compare" : "import");
  let done = 0;
  const onProgress = (count: number): void => {
    done = count;
    bar.update(done / entries.length, `${done} of ${entries.length} keys`);
  };
  const maxTxnOps = Number(context.flags.integer("max-txn-ops"));
  if (maxTxnOps < 4) throw badArguments("invalid --max-txn-ops: it must be at least 4");
  const options = { maxTxnOps, withLeased: context.flags.boolean("leased"), call: context.callOptions, onProgress };
  try {
    return await importKeys(client, entries, until === undefined ? options : { ...options, until });
  } catch (cause) {
    const state = until === undefined ? "Nothing was written." : "Run the command again to resume.";
    const verb = until === undefined ? "compare" : "import";
    const message = `failed to ${verb} the keys after ${done} of ${entries.length}: ${(cause as Error).message}. ${state}`;
    throw new CommandError(message, exitStatus.error, { cause });
  } finally {
    bar.clear();
  }
}
