// `snapshot status` and `hashkv`: inspect a snapshot file offline.

import { openForReading } from "../../../lib/files/system-read-file.ts";
import { BboltReader, CorruptFileError } from "../../../server/backup/bbolt/file-reader.ts";
import { keyValueHashOf, statusOf } from "../../../server/backup/bbolt/hashes.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import { flag } from "../flag.ts";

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

export const commands: readonly Command[] = [status, hashKv];
