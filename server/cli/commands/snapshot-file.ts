// `snapshot status`, `snapshot restore` and `hashkv`: what can be done with a snapshot without any member.
import { statSync } from "node:fs";
import { BboltReader, CorruptFileError } from "../../bbolt/file-reader.ts";
import { keyValueHashOf, statusOf } from "../../bbolt/hashes.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { openForReading } from "../../lib/system-read-file.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { showProgress } from "../client/progress-bar.ts";
import { identityFlags } from "../client/restore-flags.ts";
import { onStop } from "../client/until-signal.ts";
import { programName } from "../program-name.ts";
import { resolveConfig } from "../serve/resolve-config.ts";

export const status = {
  async run(context: CommandContext): Promise<void> {
    const path = pathIn(context, "snapshot status");
    await context.print({ kind: "snapshot-status", ...readFile(path, statusOf) });
  },
};

export const hashKv = {
  async run(context: CommandContext): Promise<void> {
    const path = pathIn(context, "hashkv");
    const revision = Number(context.flags.integer("rev"));
    await context.print({ kind: "file-hash", ...readFile(path, (file) => keyValueHashOf(file, revision)) });
  },
};

export const restore = {
  async run(context: CommandContext): Promise<void> {
    const path = pathIn(context, "snapshot restore");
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
    const progress = showProgress(context.io.errors, Math.ceil(megabytes), "MB");
    try {
      const { revision, isAuthEnabled, alarmCount } = await restoreMember({
        path,
        member,
        bumpRevision,
        isCompacted,
        skipsHashCheck: flags.boolean("skip-hash-check"),
        clock: systemClock,
        signal: stop.signal,
        onProgress: (part) => progress.set(Math.floor(part * megabytes)),
      });
      progress.end();
      context.warn(`Restored ${path} at revision ${revision} into ${member.dataDir}.`);
      if (isAuthEnabled) context.warn("Its users and roles came along, and clients must say who they are.");
      if (alarmCount > 0) context.warn("The alarms of the old cluster were left behind.");
      const folders = `--data-dir ${member.dataDir}${member.walDir === undefined ? "" : ` --wal-dir ${member.walDir}`}`;
      const peerUrls = member.initialAdvertisePeerUrls.join(",");
      context.warn(`Start the member: ${programName()} --name ${member.name} ${folders}, and its URLs.`);
      context.warn(`Others will find it at ${peerUrls}, as --initial-advertise-peer-urls says here, not at its start.`);
    } catch (cause) {
      progress.end();
      if (cause instanceof RestoreError) throw new CommandError(cause.message, undefined, { cause });
      if (stop.signal.aborted) throw new CommandError("interrupted; nothing was restored", undefined, { cause });
      throw cause;
    }
  },
};

/** The flags of a member's start, with its rules and its words where they are broken. */
async function memberOf({ flags }: CommandContext) {
  const given = identityFlags.filter(({ name }) => flags.isSet(name));
  const resolved = await resolveConfig(
    given.map(({ name, type }) => `--${name}=${type === "list" ? flags.list(name).join() : flags.text(name)}`),
    {},
  );
  if (resolved.kind === "config") return resolved.config.member;
  const problems = resolved.kind === "problems" ? resolved.problems : [];
  throw new CommandError(
    problems
      .map(({ label, found, expected, type }) => `${label}: found ${found}, expected ${expected}: ${type}`)
      .join("\n"),
  );
}

/** 0 where there is no such file, which whoever opens it finds out. */
const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;

function pathIn({ args }: CommandContext, command: string): string {
  const [path] = args;
  if (path === undefined || args.length !== 1) throw badArguments(`${command} requires exactly one argument`);
  return path;
}

/** @throws CommandError when there is no such file, or it is damaged */
function readFile<T>(path: string, read: (file: BboltReader) => T): T {
  let file: ReturnType<typeof openForReading>;
  try {
    file = openForReading(path);
  } catch (cause) {
    throw new CommandError(`cannot read ${path}: ${(cause as Error).message}`, undefined, { cause });
  }
  try {
    return read(new BboltReader(file));
  } catch (cause) {
    if (cause instanceof CorruptFileError)
      throw new CommandError(`${path} is damaged: ${cause.message}`, undefined, { cause });
    throw cause;
  } finally {
    file.close();
  }
}
