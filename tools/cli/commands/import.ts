// `import`: writes the keys of a file from `export`, the console, Consul or etcdctl.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { type ImportKind, maxExamples, type RecipeName } from "../../console/shared/transfer.ts";
import { type Entry, InvalidFileError } from "../../console/transfer/entry.ts";
import { importFormats, maxImportBytes, readImportFile } from "../../console/transfer/import-file.ts";
import { type ImportResult, importKeys } from "../../console/transfer/import-keys.ts";
import { judgeRecords, RecordRefusedError } from "../../console/transfer/import-records.ts";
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
      "The records of a recipe, such as the releases of a configuration or the items of a queue, are imported only " +
      "if the cluster has no others of that recipe, and only where they keep their meaning. Otherwise nothing is written, " +
      "and the exit status is 3.\n\n" +
      "Example: quorate import config.jsonl --dry-run",
    flags: [
      flag.boolean(
        "dry-run",
        `Print what would change, with the first ${maxExamples} keys of each action, and write nothing`,
      ),
      flag.boolean("show-values", "With --dry-run, print the start of each value even if the output is not a terminal"),
      flag.boolean("plain-only", "Skip the records of recipes, and write only the other keys"),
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

const maxRefusals = 10;

interface Pass {
  readonly recipes: readonly RecipeName[];
  /** The revision of an earlier comparison. With it, the entries are also written. */
  readonly until?: number;
}

const actionTexts: { readonly [Kind in ImportKind]: string } = {
  new: "create",
  different: "overwrite",
  same: "keep (same value)",
  leased: "skip (had or has a lease; see --leased)",
  newer: "skip (changed during the import)",
};

async function run(context: CommandContext): Promise<void> {
  checkOutputFormat(context);
  const isDryRun = context.flags.boolean("dry-run");
  if (!isDryRun && context.flags.boolean("show-values")) throw badArguments("--show-values needs --dry-run");
  const path = context.onlyArgument("import takes one file, or - for standard input");
  const entries = await readFile(context, path);
  const { preview, recipes } = await checkEntries(context, path, entries);
  const { revision } = preview;
  const isWriting = !isDryRun && preview.counts.new + preview.counts.different > 0;
  const result = isWriting ? await runPass(context, entries, { recipes, until: revision }) : preview;

  const { counts, skippedRecords } = result;
  const examples = result.examples.map(({ id: _, name, ...rest }) => ({ key: name, ...rest }));
  await print(context, { isDryRun, revisionBefore: revision, counts, skippedRecords, examples }, () => {
    const written = `${counts.new + counts.different} of ${entries.length} keys`;
    const summary = isDryRun ? `Dry run: would write ${written}.` : `Wrote ${written}, after revision ${revision}.`;
    return (isDryRun ? changesText(result, showsValues(context)) : "") + countsText(result) + lines([summary]);
  });
  if (counts.newer > 0) throw new SilentExit(exitStatus.conflict);
}

/** A value may be a secret, which must not reach a log unasked. */
const showsValues = ({ flags, io }: CommandContext): boolean =>
  flags.boolean("dry-run") &&
  (flags.boolean("show-values") || (io.output as Partial<NodeJS.WriteStream>).isTTY === true);

function countsText({ counts, examples, skippedRecords }: ImportResult): string {
  const rows = (Object.keys(counts) as ImportKind[])
    .filter((kind) => counts[kind] > 0)
    .map((kind) => [actionTexts[kind], counts[kind], examples.find((example) => example.kind === kind)?.name ?? ""]);
  if (skippedRecords > 0) rows.push(["skip (record of a recipe)", skippedRecords, ""]);
  return rows.length === 0 ? "" : table(["Action", "Keys", "First key"], rows);
}

function changesText({ counts, examples }: ImportResult, withValues: boolean): string {
  const rows = examples
    .filter(({ kind }) => kind === "new" || kind === "different")
    .map(({ kind, name, storedValue = "", value = "" }) => [
      actionTexts[kind],
      name,
      ...(withValues ? [storedValue, value] : []),
    ]);
  if (rows.length === 0) return "";
  const unlisted = counts.new + counts.different - rows.length;
  const note = `${unlisted} more would change. The list has the first ${maxExamples} keys of each action.`;
  const headings = ["Action", "Key", ...(withValues ? ["Stored value", "New value"] : [])];
  return table(headings, rows) + lines(unlisted > 0 ? [note] : []);
}

const inputError = (path: string, cause: string): CommandError =>
  new CommandError(`failed to import ${path === "-" ? "stdin" : path}: ${cause}`, exitStatus.invalidInput);

/** Compares the entries with the cluster. @throws CommandError if a record among them must not be written. */
async function checkEntries(
  context: CommandContext,
  path: string,
  entries: readonly Entry[],
): Promise<{ readonly preview: ImportResult } & Pick<Pass, "recipes">> {
  // This sends every value, so it also finds one that is too large for the cluster.
  const preview = await runPass(context, entries, { recipes: [] });
  const options = { isPlainOnly: context.flags.boolean("plain-only"), call: context.callOptions };
  const { recipes, refusals } = await judgeRecords(await context.client(), preview.tallies, options);
  if (options.isPlainOnly)
    return { recipes, preview: recipes.length === 0 ? preview : await runPass(context, entries, { recipes }) };
  if (refusals.length === 0) return { recipes, preview };
  const others = refusals.slice(1, maxRefusals).map((refusal) => `Also, ${refusal}.`);
  if (refusals.length > maxRefusals) others.push(`${refusals.length - maxRefusals} more recipes are affected.`);
  const remedy =
    "Nothing was written. To import only the keys that are not records, pass --plain-only. " +
    "To move a whole cluster, use `snapshot save` and `snapshot restore`.";
  throw inputError(path, lines([`${refusals[0]}.`, ...others]) + remedy);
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
    throw inputError(path, error.message);
  } finally {
    bar.clear();
  }
}

async function runPass(context: CommandContext, entries: readonly Entry[], pass: Pass): Promise<ImportResult> {
  const { flags } = context;
  const { until } = pass;
  const client = await context.client();
  const bar = context.progressBar(until === undefined ? "compare" : "import");
  let done = 0;
  const onProgress = (count: number): void => {
    done = count;
    bar.update(done / entries.length, `${done} of ${entries.length} keys`);
  };
  const maxTxnOps = Number(flags.integer("max-txn-ops"));
  if (maxTxnOps < 4) throw badArguments("invalid --max-txn-ops: it must be at least 4");
  try {
    return await importKeys(client, entries, {
      ...pass,
      withLeased: flags.boolean("leased"),
      isPlainOnly: flags.boolean("plain-only"),
      isRenamed: flags.string("add-prefix") !== "",
      withValues: showsValues(context),
      maxTxnOps,
      call: context.callOptions,
      onProgress,
    });
  } catch (cause) {
    const isConflict = cause instanceof RecordRefusedError;
    const resumption = isConflict
      ? "Another client wrote that key during the import."
      : "Run the command again to resume.";
    const state = until === undefined ? "Nothing was written." : resumption;
    const verb = until === undefined ? "compare" : "import";
    const message = `failed to ${verb} the keys after ${done} of ${entries.length}: ${(cause as Error).message}. ${state}`;
    throw new CommandError(message, isConflict ? exitStatus.conflict : exitStatus.error, { cause });
  } finally {
    bar.clear();
  }
}
