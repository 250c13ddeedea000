// `snapshot status`, `snapshot restore` and `hashkv`: offline operations on a snapshot file.

import { statSync } from "node:fs";
import { BboltReader, CorruptFileError } from "../../bbolt/file-reader.ts";
import { keyValueHashOf, statusOf } from "../../bbolt/hashes.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { openForReading } from "../../lib/system-read-file.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { onStop } from "../client/until-signal.ts";
import { programName } from "../program-name.ts";

/** These have the same meaning and defaults as the server flags of the same names. */
const identityFlags = [
  flag.string("name", "Name of the member", "default"),
  flag.string("data-dir", "Data directory to create (default <name>.quorate)"),
  flag.list("initial-cluster", "Members of the new cluster, as name=url,name=url,... (default: only this member)"),
  flag.string("initial-cluster-token", "Token that distinguishes the new cluster", "etcd-cluster"),
  flag.list("initial-advertise-peer-urls", "Peer URLs of the member", "http://localhost:2380"),
  flag.string("wal-dir", "Dedicated WAL directory, which must be empty (default: inside --data-dir)"),
];

const status: Command = {
  name: "snapshot status",
  usage: "<file>",
  summary: "Shows the hash, revision, key count and size of a snapshot",
  async run(context) {
    const path = context.onlyArgument("snapshot status requires exactly one argument");
    await context.print({ kind: "snapshot-status", ...readFile(path, statusOf) });
  },
};

const hashKv: Command = {
  name: "hashkv",
  usage: "<file>",
  summary: "Shows the hash of the key history in a snapshot or an etcd db file",
  flags: [flag.integer("rev", "Highest revision to hash; 0 for the latest")],
  async run(context) {
    const path = context.onlyArgument("hashkv requires exactly one argument");
    const revision = Number(context.flags.integer("rev"));
    await context.print({ kind: "file-hash", ...readFile(path, (file) => keyValueHashOf(file, revision)) });
  },
};

const restore: Command = {
  name: "snapshot restore",
  usage: "<file>",
  summary: "Creates the data directory of a new member from a Quorate or etcd snapshot",
  details:
    "Restore every member of the new cluster from the same file and with the same --initial-cluster. " +
    "Users, roles and leases are restored too.",
  flags: [
    ...identityFlags,
    flag.integer("bump-revision", "Amount to add to the snapshot's revision"),
    flag.boolean("mark-compacted", "Mark the bumped revision as compacted; required with --bump-revision"),
    flag.boolean("skip-hash-check", "Accept a file without a checksum, such as a copy of an etcd db file"),
    flag.integer("initial-memory-map-size", "Ignored (etcdutl compatibility)"),
  ],
  async run(context) {
    const path = context.onlyArgument("snapshot restore requires exactly one argument");
    const { flags } = context;
    const bumpRevision = Number(flags.integer("bump-revision"));
    const isCompacted = flags.boolean("mark-compacted");
    if (bumpRevision < 0) throw badArguments("--bump-revision must not be negative");
    if (bumpRevision > 0 !== isCompacted) {
      throw new CommandError("--mark-compacted required if --bump-revision > 0, and disallowed otherwise");
    }
    const member = await memberOf(context);
    const { RestoreError, restoreMember } = await import("../../bootstrap/restore.ts");
    using stop = onStop();
    const megabytes = sizeOf(path) / 1_000_000;
    const progress = context.progressBar("restoring");
    try {
      const { revision, isAuthEnabled, alarmCount } = await restoreMember({
        path,
        member,
        bumpRevision,
        isCompacted,
        skipsHashCheck: flags.boolean("skip-hash-check"),
        clock: systemClock,
        signal: stop.signal,
        onProgress: (part) => progress.update(part, `${Math.floor(part * megabytes)} of ${Math.ceil(megabytes)} MB`),
      });
      progress.clear();
      context.warn(`Restored ${path} at revision ${revision} into ${member.dataDir}.`);
      if (isAuthEnabled) context.warn("Users and roles were restored, and authentication is enabled.");
      if (alarmCount > 0) context.warn("The alarms in the snapshot were not restored.");
      const dirFlags = `--data-dir ${member.dataDir}${member.walDir === undefined ? "" : ` --wal-dir ${member.walDir}`}`;
      const peerUrls = member.initialAdvertisePeerUrls.join(",");
      context.warn(
        `Start the member with its listen and advertise URLs: ${programName()} --name ${member.name} ${dirFlags}`,
      );
      context.warn(`Its peer URLs are ${peerUrls}; --initial-advertise-peer-urls at startup does not change them.`);
    } catch (cause) {
      progress.clear();
      if (cause instanceof RestoreError) throw new CommandError(cause.message, undefined, { cause });
      if (stop.signal.aborted) throw new CommandError("interrupted; nothing was restored", undefined, { cause });
      throw cause;
    }
  },
};

/** Resolves the member flags with the server's own validation and defaults. */
async function memberOf({ flags }: CommandContext) {
  const given = identityFlags.filter(({ name }) => flags.isSet(name));
  const { resolveConfig } = await import("../serve/resolve-config.ts");
  const resolved = await resolveConfig(
    given.map(({ name, type }) => `--${name}=${type === "list" ? flags.list(name).join() : flags.string(name)}`),
    {},
  );
  if (resolved.kind === "config") return resolved.config.member;
  const problems = resolved.kind === "problems" ? resolved.problems : [];
  throw new CommandError(
    problems
      .map(({ label, found, expected, type }) => `invalid ${label}: expected ${expected}, got ${found}; try ${type}`)
      .join("\n"),
  );
}

/** Returns 0 for a missing file, which is reported when the file is opened. */
const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;

/** @throws CommandError if the file is missing or corrupt. */
function readFile<T>(path: string, read: (file: BboltReader) => T): T {
  let file: ReturnType<typeof openForReading>;
  try {
    file = openForReading(path);
  } catch (cause) {
    throw new CommandError(`failed to read ${path}: ${(cause as Error).message}`, undefined, { cause });
  }
  try {
    return read(new BboltReader(file));
  } catch (cause) {
    if (cause instanceof CorruptFileError)
      throw new CommandError(`${path} is corrupt: ${cause.message}`, undefined, { cause });
    throw cause;
  } finally {
    file.close();
  }
}

export const commands: readonly Command[] = [status, hashKv, restore];
