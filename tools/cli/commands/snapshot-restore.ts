// `snapshot restore`: creates a data directory from a snapshot.

import { statSync } from "node:fs";
import { join } from "node:path";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { defaultPeerUrls } from "../../../server/core/replica/membership/peer-urls.ts";
import type { RestoreOptions } from "../../../server/lifecycle/bootstrap/restore.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable } from "../client/output-file.ts";
import { readTextFile } from "../client/read-input.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { isInside } from "../serve/resolve-join.ts";

import { memberPkiDirOf } from "./restore-dirs.ts";
import { printNextSteps } from "./restore-report.ts";

/** These have the same meaning and defaults as the server flags of the same names. */
const identityFlags = [
  flag.string("name", "Name of the member", "default"),
  flag.string("data-dir", "Data directory to create (default <name>.quorate)"),
  flag.list("initial-cluster", "Members of the new cluster, as name=url,name=url,... (default: only this member)"),
  flag.string("initial-cluster-token", "Token that distinguishes the new cluster", "etcd-cluster"),
  flag.list("initial-advertise-peer-urls", "Peer URLs of the member", defaultPeerUrls),
  flag.string("wal-dir", "Dedicated WAL directory, which must be empty (default: inside --data-dir)"),
];

export const restore: Command = {
  name: "snapshot restore",
  usage: "<file|directory|s3://...>",
  summary: "Creates the data directory of a new member from a Quorate or etcd snapshot",
  details:
    "A directory or an S3 prefix stands for its latest scheduled backup; the command fails if it holds a newer " +
    "snapshot or backups of several clusters. " +
    "Stop the old cluster, restore one member, start it, and " +
    "start the others with --join. The revision is bumped above all earlier ones and marked compacted, sessions are " +
    "revoked with their keys, and the first start waits until the old sessions have expired.",
  flags: [
    ...identityFlags,
    flag.string("recovery-key", "The cluster's recovery key; restores the CAs into --pki-dir (default <data-dir>.pki)"),
    flag.string("recovery-key-file", "File that contains --recovery-key, such as /dev/stdin"),
    flag.boolean("exact", "Restore as etcdutl does: no automatic bump, keep all leases, and start without waiting"),
    flag.duration(
      "max-session-ttl",
      "Longest TTL of a session that holds locks. Leases up to it are revoked, and the first start waits for it. " +
        "If not set, a lock with a longer TTL in the snapshot extends the wait",
      "60s",
    ),
    flag.boolean("skip-old-cluster-check", "Start even if a process listens at a peer URL of the old cluster"),
    flag.integer("bump-revision", "Amount to add to the snapshot's revision; chosen from the clock if not set"),
    flag.boolean("mark-compacted", "Mark the bumped revision as compacted; required with --bump-revision"),
    flag.boolean("skip-hash-check", "Accept a file without a checksum, such as a copy of an etcd db file"),
    flag.integer("initial-memory-map-size", "Ignored (etcdutl compatibility)"),
  ],
  async run(context) {
    const url = context.onlyArgument("snapshot restore requires exactly one argument");
    const mode = modeOf(context);
    const member = await memberOf(context);
    const recovery = recoveryOf(context, member.dataDir);
    const { RestoreError, restoreMember } = await import("../../../server/lifecycle/bootstrap/restore.ts");
    const { describeAge, openRestoreSource } = await import("../../../server/backup/restore-source.ts");
    const { BackupLocationError } = await import("../../../server/backup/location.ts");
    using stop = onStop();
    const progress = context.progressBar("restoring");
    const logger: StructuredLogger = {
      log(_level, message) {
        progress.clear();
        context.warn(message);
      },
      child: () => logger,
    };
    try {
      using source = await openRestoreSource(url, stop.signal, (bytes, totalBytes) =>
        progress.update(totalBytes ? bytes / totalBytes : 0, `${Math.floor(bytes / 1_000_000)} MB downloaded`),
      );
      const { path } = source;
      const megabytes = sizeOf(path) / 1_000_000;
      const result = await restoreMember({
        path,
        member,
        ...mode,
        recovery,
        keepsCas: recovery !== undefined || new PkiDir(memberPkiDirOf(context, member.dataDir)).canSign,
        skipsHashCheck: context.flags.boolean("skip-hash-check"),
        clock: systemClock,
        logger,
        signal: stop.signal,
        onProgress: (part) => progress.update(part, `${Math.floor(part * megabytes)} of ${Math.ceil(megabytes)} MB`),
      });
      progress.clear();
      context.warn(`Restored ${source.url} at revision ${result.revision} into ${member.dataDir}.`);
      const keys = `${result.keyCount} ${result.keyCount === 1 ? "key" : "keys"}`;
      context.warn(`${describeAge(source, systemClock.wallMs())} The restored store has ${keys}.`);
      await printNextSteps(context, member, result, recovery !== undefined);
    } catch (cause) {
      progress.clear();
      if (cause instanceof RestoreError || cause instanceof BackupLocationError)
        throw new CommandError(cause.message, undefined, { cause });
      if (stop.signal.aborted) throw new CommandError("interrupted; nothing was restored", undefined, { cause });
      throw cause;
    }
  },
};

function recoveryOf(context: CommandContext, dataDir: string): RestoreOptions["recovery"] {
  const { flags } = context;
  const [isInline, isFile] = [flags.isSet("recovery-key"), flags.isSet("recovery-key-file")];
  if (isInline && isFile) throw badArguments("--recovery-key and --recovery-key-file are mutually exclusive");
  if (!isInline && !isFile) return undefined;
  const key = isInline ? flags.string("recovery-key") : readTextFile(flags.string("recovery-key-file"));
  const pkiDir = memberPkiDirOf(context, dataDir);
  if (isInside(dataDir, pkiDir)) throw badArguments("--pki-dir must be outside the data directory");
  // The CAs are restored before the data.
  checkWritable(join(dataDir, "probe"));
  return { key, pkiDir };
}

function modeOf({ flags }: CommandContext): Pick<RestoreOptions, "bumpRevision" | "takeover"> {
  const bump = Number(flags.integer("bump-revision"));
  if (bump < 0) throw badArguments("--bump-revision must not be negative");
  if (bump > 0 !== flags.boolean("mark-compacted")) {
    throw new CommandError("--mark-compacted required if --bump-revision > 0, and disallowed otherwise");
  }
  // An explicit zero bump in etcdutl's flags means the same as --exact.
  const isUnbumped = bump === 0 && (flags.isSet("bump-revision") || flags.isSet("mark-compacted"));
  if (flags.boolean("exact") || isUnbumped) {
    if (flags.isSet("max-session-ttl")) throw badArguments("--max-session-ttl cannot be used with an exact restore");
    return { bumpRevision: bump, takeover: undefined };
  }
  const maxSessionTtlMs = flags.isSet("max-session-ttl") ? flags.durationMs("max-session-ttl") : undefined;
  if (maxSessionTtlMs !== undefined && maxSessionTtlMs < 0)
    throw badArguments("--max-session-ttl must not be negative");
  return {
    bumpRevision: bump > 0 ? bump : "auto",
    takeover: { maxSessionTtlMs, skipsOldClusterCheck: flags.boolean("skip-old-cluster-check") },
  };
}

/** Resolves the member flags with the server's own validation and defaults. */
async function memberOf({ flags }: CommandContext) {
  const given = identityFlags.filter(({ name }) => flags.isSet(name));
  const { resolveConfig } = await import("../serve/resolve-config.ts");
  const resolved = await resolveConfig(
    given.map(({ name, type }) => `--${name}=${type === "list" ? flags.list(name).join() : flags.string(name)}`),
    {},
  );
  if (resolved.kind === "config") {
    const { member } = resolved.config;
    if (flags.isSet("initial-advertise-peer-urls") || flags.isSet("initial-cluster")) return member;
    // Beside a PKI directory, the server's default is this machine's address, which the member may never have used.
    // It would keep that URL, whereas it replaces the plain default with the one that its first start advertises.
    const name = flags.string("name");
    const peerUrls = [defaultPeerUrls];
    return { ...member, name, initialAdvertisePeerUrls: peerUrls, initialCluster: [{ name, peerUrls }] };
  }
  const problems = resolved.kind === "problems" ? resolved.problems : [];
  throw new CommandError(
    problems
      .map(
        ({ label, found, expected, suggestion }) =>
          `invalid ${label}: expected ${expected}, got ${found}; try ${suggestion}`,
      )
      .join("\n"),
  );
}

/** Returns 0 for a missing file, which is reported when the file is opened. */
const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;
