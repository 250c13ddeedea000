// `make-mirror`: replicates a key prefix to another cluster until interrupted.

import { systemClock } from "../../../lib/time/system-clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { checkNamespace } from "../../../sdk/internal/namespace.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { namespaceOverrideOf } from "../client/namespace-override.ts";
import { toBytes } from "../client/raw-text.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { Mirror } from "../mirror/mirror.ts";
import { reopenLogsOnSignal } from "../serve/signals.ts";

/** Interval for printing the number of mirrored keys, as in etcdctl. */
const countIntervalMs = 30_000;

export const commands: readonly Command[] = [
  {
    name: "make-mirror",
    usage: "<destination>",
    summary: "Mirrors keys to another cluster until interrupted",
    details:
      "The mirror recovers from outages and compactions. On exit it prints the --rev to resume from. Keys " +
      "that are deleted while no mirror runs remain at the destination unless --rev or --delete is set. Leases are not mirrored, so leased keys do not expire at the destination.",
    flags: [
      flag.string("prefix", "Key prefix to mirror"),
      flag.string("dest-prefix", "Prefix that replaces --prefix at the destination"),
      flag.string("dest-namespace", "Namespace at the destination; defaults to that of the source"),
      flag.boolean("no-dest-prefix", "Strip --prefix from the keys at the destination"),
      flag.integer("rev", "Skip the initial copy and mirror the changes from this revision on"),
      flag.boolean("delete", "Delete destination keys that do not exist in the source"),
      flag.integer("max-txn-ops", "Maximum number of operations per transaction at the destination", "128"),
      flag.string("dest-user", "Username or username:password for the destination"),
      flag.string("dest-password", "Password for --dest-user"),
      flag.string("dest-cacert", "CA bundle for verifying the destination's certificates"),
      flag.string("dest-cert", "Client certificate file for the destination"),
      flag.string("dest-key", "Private key file for --dest-cert"),
      flag.boolean("dest-insecure-transport", "Use plaintext if the destination has no URL scheme", "true"),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const { flags } = context;
  const endpoint = context.onlyArgument("make-mirror takes one destination argument");
  // The prefixes are absolute, so that they can be compared across namespaces.
  const prefix = toBytes(context.namespace + flags.string("prefix"));
  const destinationPrefix = readDestinationPrefix(context);
  const startRevision = flags.integer("rev");
  if (startRevision < 0n) throw badArguments(`invalid --rev: expected a non-negative revision, got ${startRevision}`);
  const maxOperations = Number(flags.integer("max-txn-ops"));
  if (maxOperations < 1) throw badArguments(`invalid --max-txn-ops: expected at least 1, got ${maxOperations}`);

  using stop = onStop();
  reopenLogsOnSignal((message) => context.warn(message));
  // After a restore of the source, the mirror cannot tell which keys to delete at the destination.
  const source = await context.connect(await context.endpoints(), {
    storeReplacedPolicy: "reject",
    followMembership: true,
    namespace: "",
  });
  const destination = await context.connectToDestination(endpoint);
  // Unrelated clusters can have the same cluster ID. Only Quorate's have a lineage ID that tells them apart.
  const lineageIds = new Set([source.lineageId, destination.lineageId].filter((id) => id !== undefined));
  if (source.clusterId === destination.clusterId && lineageIds.size < 2 && isOverlapping(prefix, destinationPrefix)) {
    throw badArguments("source and destination prefixes overlap in the same cluster: set a different --dest-prefix");
  }
  const mirror = new Mirror({
    source,
    destination,
    prefix,
    destinationPrefix,
    startRevision,
    maxOperations,
    deletesOthers: flags.boolean("delete"),
    signal: stop.signal,
    log: (text) => context.warn(text),
  });
  const counting = repeat(systemClock, countIntervalMs, () => void context.out.write(`${mirror.written}\n`));
  try {
    await mirror.run();
  } catch (error) {
    reportProgress(context, mirror);
    if (!stop.signal.aborted || !isInterruption(error)) throw error;
  } finally {
    counting.cancel();
  }
}

/** Returns the absolute destination prefix, which defaults to that of the source. */
function readDestinationPrefix({ flags, namespace }: CommandContext): Uint8Array {
  const given = flags.string("dest-prefix");
  const isNone = flags.boolean("no-dest-prefix");
  if (isNone && given !== "") {
    throw badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  const base = flags.isGiven("dest-namespace")
    ? checkNamespace(flags.string("dest-namespace"), namespaceOverrideOf(flags))
    : namespace;
  return toBytes(base + (isNone ? "" : given === "" ? flags.string("prefix") : given));
}

function isOverlapping(one: Uint8Array, other: Uint8Array): boolean {
  const length = Math.min(one.length, other.length);
  return Buffer.compare(one.subarray(0, length), other.subarray(0, length)) === 0;
}

const isInterruption = (error: unknown): boolean =>
  (error instanceof QuorateError && error.code === "ABORTED") || (error as Error).message === "interrupted";

function reportProgress(context: CommandContext, { written, revision }: Mirror): void {
  const keys = `${written} keys written or deleted`;
  if (revision === undefined) context.warn(`${keys}; the initial copy did not complete`);
  else context.warn(`${keys}, up to revision ${revision}; resume with --rev=${revision + 1n}`);
}
