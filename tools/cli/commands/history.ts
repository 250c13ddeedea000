// `history`: the changes of a key or prefix, with their time, user and client address.
import { readHistory } from "../../diagnostics/history.ts";
import type { Attribution, KeyHistory, KeyVersion } from "../../diagnostics/history-types.ts";
import { type RangeChange, readRangeHistory } from "../../diagnostics/range-history.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { toBytes } from "../client/raw-text.ts";
import { flag } from "../flag.ts";
import { print, table } from "../printers/report.ts";

const maxLimit = 10_000;
/** Searching all history makes the member scan it, which takes longer than the default --command-timeout. */
const searchTimeoutMs = 300_000;
const maxValueBytes = 64 * 1024 * 1024;
const maxCellLength = 60;

export const commands: readonly Command[] = [
  {
    name: "history",
    usage: "<key>",
    summary: "Shows who changed a key or prefix, when, and why keys were deleted",
    details:
      "Lists changes newest first, back to the last compaction. Prints a table on a terminal and JSON otherwise. " +
      "On etcd, there is no time, user or address.",
    flags: [
      flag.boolean("prefix", "Show one row for each revision that changed keys with the prefix <key>"),
      flag.integer("limit", `Maximum number of changes, up to ${maxLimit}`, "20"),
      flag.integer("rev", "Start at this revision instead of the current one"),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const { flags } = context;
  const key = toBytes(context.onlyArgument("history takes one key, or one prefix with --prefix"));
  const [limit, until] = [Number(flags.integer("limit")), BigInt(flags.integer("rev"))];
  if (limit < 1 || limit > maxLimit) throw badArguments(`--limit must be between 1 and ${maxLimit}`);
  if (until < 0n) throw badArguments("--rev must not be negative");
  if (key.length === 0 && !flags.boolean("prefix")) throw badArguments("the key is empty; add --prefix for all keys");
  const timeoutMs = flags.isSet("command-timeout") ? flags.durationMs("command-timeout") : searchTimeoutMs;
  const client = await context.client();
  if (!flags.boolean("prefix")) {
    const options = { maxVersions: limit, maxBytes: maxValueBytes, until, fullSearchTimeoutMs: timeoutMs };
    const history = await readHistory(client, key, options);
    return print(
      context,
      history,
      () => render(history.versions, "Value", describeVersion, history.before) + leaseNote(history.versions[0]),
    );
  }
  const bar = context.progressBar("Searching history");
  const onProgress = (oldest: bigint, newest: bigint): void =>
    bar.update(1 - Number(oldest) / Number(newest), `back to revision ${oldest}`);
  const options = { maxChanges: limit, until, timeoutMs, onProgress };
  const history = await readRangeHistory(client, { prefix: key }, options).finally(() => bar.clear());
  await print(context, { prefix: key.toString(), ...history }, () =>
    render(history.changes, "Keys", describeChange, history.before),
  );
}

function leaseNote(newest: KeyVersion | undefined): string {
  if (newest?.kind !== "put" || newest.leaseId === undefined) return "";
  return `Revision ${newest.revision} is attached to a lease; see quorate explain lease ${newest.leaseId}\n`;
}

function describeVersion(version: KeyVersion): readonly [event: string, value: string] {
  if (version.kind === "delete") return ["delete", ""];
  const { text, encoding, bytes } = version.value;
  const isShown = encoding === "utf-8" && text.length <= maxCellLength;
  const start = encoding === "utf-8" ? `${text.slice(0, maxCellLength)}… ` : "binary ";
  return [version.version === 1 ? "create" : "update", isShown ? text : `${start}(${bytes} B)`];
}

function describeChange({ puts, deletes, keys: [first = ""] }: RangeChange): readonly [event: string, keys: string] {
  const event = deletes === 0 ? "put" : puts === 0 ? "delete" : `put ${puts}, delete ${deletes}`;
  const others = puts + deletes - 1;
  return [event, others === 0 ? first : `${first} and ${others} more`];
}

const causeTexts: { readonly [C in Attribution["cause"]]: string } = {
  request: "",
  "lease-expired": " (lease expired)",
  "lease-revoked": " (lease revoked)",
};

function render<Change extends { readonly revision: number; readonly attribution?: Attribution }>(
  changes: readonly Change[],
  lastHeading: string,
  describe: (change: Change) => readonly [event: string, last: string],
  before: KeyHistory["before"],
): string {
  const hasMetadata = changes.some(({ attribution }) => attribution !== undefined);
  const rows = changes.map((change) => {
    const [event, last] = describe(change);
    const { time = "", user = "", address = "", cause = "request" } = change.attribution ?? {};
    return [String(change.revision), ...(hasMetadata ? [time, user, address] : []), event + causeTexts[cause], last];
  });
  const headings = ["Revision", ...(hasMetadata ? ["Time", "User", "Address"] : []), "Event", lastHeading];
  const notes = [
    changes.length === 0 && "No changes found.",
    changes.length > 0 && !hasMetadata && "No time, user or address is available for these revisions.",
    before === "compacted" && "Earlier history has been compacted.",
    before === "more" && `There are older changes; continue with --rev ${(changes.at(-1)?.revision ?? 1) - 1}.`,
  ];
  return (rows.length === 0 ? "" : table(headings, rows)) + notes.map((note) => (note ? `${note}\n` : "")).join("");
}
