// `snapshot status`, `snapshot restore` and `hashkv`: offline operations on a snapshot file.

import { statSync } from "node:fs";
import { join, resolve } from "node:path";
import { openForReading } from "../../../lib/files/system-read-file.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { BboltReader, CorruptFileError } from "../../../server/backup/bbolt/file-reader.ts";
import { keyValueHashOf, statusOf } from "../../../server/backup/bbolt/hashes.ts";
import { defaultPeerUrls } from "../../../server/core/replica/membership/peer-urls.ts";
import { dataFiles } from "../../../server/lib/data-files.ts";
import type { RestoreOptions, RestoreResult } from "../../../server/lifecycle/bootstrap/restore.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { caDirOf } from "../../../server/pki/pki-paths.ts";
import { recoveryKeyIdOf } from "../../../server/pki/recovery.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { checkWritable } from "../client/output-file.ts";
import { readTextFile } from "../client/read-input.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { defaultDataDir, defaultPkiDir } from "../install/unit.ts";
import { programName } from "../program-name.ts";
import { isInside } from "../serve/resolve-join.ts";

/** These have the same meaning and defaults as the server flags of the same names. */
const identityFlags = [
  flag.string("name", "Name of the member", "default"),
  flag.string("data-dir", "Data directory to create (default <name>.quorate)"),
  flag.list("initial-cluster", "Members of the new cluster, as name=url,name=url,... (default: only this member)"),
  flag.string("initial-cluster-token", "Token that distinguishes the new cluster", "etcd-cluster"),
  flag.list("initial-advertise-peer-urls", "Peer URLs of the member", defaultPeerUrls),
  flag.string("wal-dir", "Dedicated WAL directory, which must be empty (default: inside --data-dir)"),
];

const status: Command = {
  name: "snapshot status",
  usage: "<file>",
  summary: "Shows the hash, revision, key count, size and storage version of a snapshot",
  details: "The version is empty for snapshots of Quorate and etcd 3.5, which etcd 3.5 and all later releases accept.",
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

const isInstalledDir = (dataDir: string): boolean => resolve(dataDir) === defaultDataDir;
const pkiDirBeside = (dataDir: string): string => (isInstalledDir(dataDir) ? defaultPkiDir : `${resolve(dataDir)}.pki`);
/** It ignores the variable, which names the directory of a running member, for client commands. */
const memberPkiDirOf = ({ flags }: CommandContext, dataDir: string): string =>
  flags.isGiven("pki-dir") ? resolve(flags.string("pki-dir")) : pkiDirBeside(dataDir);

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

async function printNextSteps(
  context: CommandContext,
  member: RestoreOptions["member"],
  result: RestoreResult,
  hasRestoredCas: boolean,
): Promise<void> {
  const { alarmCount, revokedLeaseCount, keptLeaseCount, record } = result;
  for (const line of describeUsers(result)) context.warn(line);
  if (alarmCount > 0) context.warn("The alarms in the snapshot were not restored.");
  if (record !== undefined) {
    if (revokedLeaseCount + keptLeaseCount > 0) {
      context.warn(`Leases: ${revokedLeaseCount} revoked as sessions, with their keys; ${keptLeaseCount} kept.`);
    }
    if (record.waitMs > 0) {
      context.warn(
        `The first start waits ${Math.ceil(record.waitMs / 1000)} s, until the locks of the old cluster have expired ` +
          "(--max-session-ttl).",
      );
    }
    if (record.lineageId === 0)
      context.warn(
        "The snapshot does not identify its cluster. Make sure that it has stopped, and restart its SDK clients.",
      );
    const { findListening, stillRunning } = await import("../../../server/lifecycle/bootstrap/restore-fence.ts");
    const running = await findListening(record.oldPeerUrls, systemClock);
    if (running.length > 0) context.warn(`Warning: the member will not start while ${stillRunning(running)}.`);
  }
  if (!hasRestoredCas && context.io.environment["QUORATE_SHARED_CA_DIR"])
    return context.warn("Start the members as usual. They keep the shared CAs.");
  const pkiDir = memberPkiDirOf(context, member.dataDir);
  if (result.sealedCas !== undefined && !new PkiDir(pkiDir).canSign) {
    context.warn(
      "The snapshot contains the CAs. Unless you have replaced them since, " +
        `delete ${join(member.dataDir, dataFiles.member.name)} and restore with --recovery-key-file to keep them.`,
    );
  }
  if (new PkiDir(pkiDir).canSign) context.warn(describeCas(pkiDir, result.sealedCas, hasRestoredCas));
  for (const line of startInstructions(member, record?.oldPeerUrls ?? [], pkiDir)) context.warn(line);
}

/** Says whom the member will trust. Only the operator knows whether the snapshot's CAs have since been replaced. */
function describeCas(pkiDir: string, sealedCas: string | undefined, hasRestoredCas: boolean): string {
  const kept = `The member keeps the CAs in ${pkiDir}`;
  if (sealedCas === undefined) return `${kept}.`;
  if (recoveryKeyIdOf(sealedCas, new PkiDir(pkiDir)) === undefined)
    return `${kept}, which differ from those of the snapshot.`;
  const origin = hasRestoredCas
    ? `Restored the CAs of the snapshot into ${pkiDir}, so the certificates that they issued are valid.`
    : `${kept}, which are those of the snapshot.`;
  return (
    `${origin} If you have replaced the CAs since the snapshot, this trusts the old keys again: delete that ` +
    "directory, and get the current CAs from a member or from a later snapshot before the first start."
  );
}

/** A restore also undoes revocations, so the operator has to see who has access again. */
function describeUsers({ isAuthEnabled, users }: RestoreResult): string[] {
  if (users.length === 0) return [];
  // A name may contain line breaks or terminal escape sequences.
  const quoted = (name: string): string => (/^[\p{L}\p{N}_.@:/-]+$/u.test(name) ? name : JSON.stringify(name));
  return [
    `Authentication is ${isAuthEnabled ? "enabled" : "disabled"}. These users were restored, with the passwords and ` +
      "permissions that they had in the snapshot:",
    ...users.map(({ name, roles }) => `  ${quoted(name)} (roles: ${roles.map(quoted).join(", ") || "none"})`),
    "Repeat every later deletion of a user, password change and revocation.",
  ];
}

/** A snapshot does not record whether its cluster managed its certificates, but https peer URLs suggest it. */
function startInstructions(member: RestoreOptions["member"], oldPeerUrls: readonly string[], pkiDir: string): string[] {
  const { name, dataDir, walDir, initialAdvertisePeerUrls: peerUrls } = member;
  const command = (words: string, urlFlags: { readonly [flag: string]: string }): string =>
    Object.entries({
      // `init` names a member after its address, and `install` has its own default directory.
      ...(!(words.includes("init") && name === "default") && { name }),
      ...(!words.includes("install") && { "data-dir": dataDir }),
      ...(walDir && { "wal-dir": walDir }),
      ...urlFlags,
    }).reduce((text, [flagName, value]) => `${text} --${flagName} ${shellQuote(value)}`, `  ${programName()}${words}`);
  const isHttps = (url: string): boolean => url.startsWith("https:");
  const advertised = { "initial-advertise-peer-urls": peerUrls.join() };
  if (new PkiDir(pkiDir).canSign) {
    const flags = {
      ...(pkiDir !== pkiDirBeside(dataDir) && { "pki-dir": pkiDir }),
      ...(peerUrls.every(isHttps) && advertised),
    };
    return [
      "Start the member, with its other flags:",
      command(isInstalledDir(dataDir) ? " install init" : " init", flags),
    ];
  }
  if ([...peerUrls, ...oldPeerUrls].some(isHttps)) {
    return [
      `Start the member with \`init\` if the cluster was created with it. First copy the backup of its CAs to ` +
        `${caDirOf(pkiDir)}; otherwise every client needs a new certificate:`,
      command(" init", peerUrls.every(isHttps) ? advertised : {}),
      "With --shared-ca-dir or your own certificates, leave out `init` and add the member's usual TLS, listen and advertise flags.",
    ];
  }
  const [, host, port] = /^http:\/\/(.+):(\d+)$/.exec(peerUrls[0] ?? "") ?? [];
  // A listen URL needs an IP address or localhost.
  const listenHost = host !== undefined && /^(localhost|[\d.]+|\[.*\])$/.test(host) ? host : "0.0.0.0";
  const urlFlags = {
    "listen-peer-urls": `http://${listenHost}:${port}`,
    ...advertised,
    "listen-client-urls": `http://${listenHost}:2379`,
    "advertise-client-urls": `http://${host}:2379`,
  };
  const isDefault = host === undefined || peerUrls.join() === defaultPeerUrls;
  return ["Start the member with its usual flags, for example:", command("", isDefault ? {} : urlFlags)];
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
