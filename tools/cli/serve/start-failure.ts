// Translates startup failures and fatal errors into a message and a remedy for the operator.

import type { AddressInfo } from "node:net";
import { InvariantError } from "../../../lib/assert.ts";
import { CorruptFileError } from "../../../lib/files/checked-json.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { CorruptStoreError } from "../../../server/core/replica/maintenance/corruption-handler.ts";
import { CorruptRecordError } from "../../../server/core/state/errors.ts";
import { StorageError } from "../../../server/core/storage/backend.ts";
import { WalError } from "../../../server/core/wal/wal-error.ts";
import { DataDirLockedError } from "../../../server/lifecycle/datadir/dir-lock.ts";
import { recoveryAdvice, StartError } from "../../../server/lifecycle/datadir/identity.ts";

export interface StartFailure {
  readonly message: string;
  /** The suggested remedy; empty if none is known. */
  readonly advice: string;
  /** Set if the message says everything, so that a stack trace would only hide it. */
  readonly isExpected?: true;
}

const corruptionAdvice = `No data was modified or truncated. ${recoveryAdvice}`;

/** Describes any error thrown while starting or running a member. */
export function explainFailure(error: unknown, config: MemberConfig): StartFailure {
  const message = error instanceof Error ? error.message : String(error);
  const dataDir = config.dataDir;
  if (error instanceof DataDirLockedError) {
    return { message, advice: "Stop that process, or choose another --data-dir.", isExpected: true };
  }
  if (error instanceof StartError && error.cause instanceof CorruptFileError)
    return { message, advice: corruptionAdvice, isExpected: true };
  if (error instanceof StartError) return { message, advice: adviceForSystem(error.cause, config), isExpected: true };
  if (error instanceof CorruptStoreError) return { message, advice: recoveryAdvice, isExpected: true };
  if (error instanceof CorruptRecordError)
    return { message: `the data in ${dataDir} is corrupt: ${message}`, advice: corruptionAdvice };
  if (error instanceof WalError || error instanceof StorageError) {
    const what = error instanceof WalError ? "WAL" : "store";
    if (error.code === "corrupt")
      return { message: `the ${what} in ${dataDir} is corrupt: ${message}`, advice: corruptionAdvice };
    if (error.code === "locked") {
      return { message, advice: "Stop the process that holds the lock, or choose another --data-dir." };
    }
    if (error.code === "no-space")
      return { message, advice: `Free up disk space for ${dataDir}, then restart the member.` };
    return { message, advice: adviceForSystem(error.cause, config) };
  }
  if (error instanceof InvariantError) {
    return {
      message: `internal invariant violated: ${message}`,
      advice: "This is a bug in Quorate. Please report it and attach this log.",
    };
  }
  return { message, advice: adviceForSystem(error, config) };
}

function adviceForSystem(error: unknown, { dataDir }: MemberConfig): string {
  const { code, port, address, path } = (error ?? {}) as NodeJS.ErrnoException & Partial<AddressInfo>;
  const where = port === undefined ? (address ?? path ?? "") : `port ${port} of ${address}`;
  switch (code) {
    case "EADDRINUSE":
      return (
        `Another process is listening on ${where}. Stop it, or choose other addresses with --listen-client-urls or ` +
        "--listen-peer-urls. A single member on loopback needs only the first; otherwise update the advertised URLs too."
      );
    case "EADDRNOTAVAIL":
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return "Set the listen URLs (--listen-client-urls, --listen-peer-urls) to an address of this host, or to 0.0.0.0 for all interfaces.";
    case "EACCES":
    case "EPERM":
      if (port !== undefined) return `Ports below 1024 require privileges: choose a higher port than ${port}.`;
      return `Grant the user that runs this process read and write access to ${path ?? dataDir}, or choose another --data-dir.`;
    case "EROFS":
      return "The file system is read-only: choose another --data-dir.";
    case "ENOTDIR":
    case "EEXIST":
      return `A file exists where a directory is expected: move ${path ?? dataDir}, or choose another --data-dir.`;
    case "ENOSPC":
    case "EDQUOT":
      return `Free up disk space for ${dataDir}, then restart the member.`;
    case "EMFILE":
    case "ENFILE":
      return "Raise the open file limit of this process (ulimit -n).";
    default:
      return "";
  }
}
