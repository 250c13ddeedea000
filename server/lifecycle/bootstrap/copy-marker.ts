// A process is a copy if the member that it asks to replace answers the leader. It records that in marker files, or it
// would replace its original at that member's next restart. See "Copies" in core/replica/DESIGN.md.
import { basename, dirname, join, resolve } from "node:path";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { NewMemberRequest, NewMemberResponse } from "../../core/replica/membership/join-protocol.ts";
import { dataFiles } from "../../lib/data-files.ts";
import type { RejoinFile } from "./rejoin-file.ts";

export interface CopyMarkerOptions {
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  readonly rejoinFile: RejoinFile | undefined;
  readonly logger: StructuredLogger;
}

type Send = (url: string, request: NewMemberRequest) => Promise<NewMemberResponse>;
type File = Pick<RejoinFile, "disk" | "path">;

const exists = ({ disk, path }: File): boolean => disk.list(dirname(path)).includes(basename(path));

/** The marker beside the rejoin file survives a wipe, as the credential does. Both are empty, to fit on a full disk. */
function markersOf({ disk, dir, rejoinFile }: Omit<CopyMarkerOptions, "logger">): File[] {
  const markers = [{ disk, path: join(dir, dataFiles.copyMarker.name) }];
  if (rejoinFile === undefined) return markers;
  try {
    rejoinFile.disk.list(dirname(rejoinFile.path));
  } catch {
    // A directory that is missing or unreadable provides no credential either.
    return markers;
  }
  return [...markers, { disk: rejoinFile.disk, path: `${rejoinFile.path}.${dataFiles.copyMarker.name}` }];
}

export const hasCopyMarker = (options: Omit<CopyMarkerOptions, "logger">): boolean => markersOf(options).some(exists);

/** Wraps `send`, so that it records the leader's finding that this process is a copy, and declares it from then on. */
export function withCopyMarker(options: CopyMarkerOptions, send: Send): Send {
  const { logger } = options;
  /** Whether it is a copy although no marker could be written. */
  let isUnrecorded = false;
  let isLogged = false;
  return async (url, request) => {
    if (request.kind === "bootstrap-check") return send(url, request);
    // The markers are read each time, so that deleting them needs no restart.
    const markers = markersOf(options);
    const command = `rm -f ${markers.map(({ path }) => shellQuote(resolve(path))).join(" ")}`;
    const advice = `To let it replace its original, stop that member, then run on this machine: ${command}`;
    const isCopy = isUnrecorded || markers.some(exists);
    if (isCopy && !isLogged) logger.log("error", "this process is a copy, and replaces no member", { advice });
    isLogged = isCopy;
    const response = await send(url, { ...request, isCopy });
    if (!("isCopy" in response)) return response;
    if (!isCopy) isUnrecorded = !(await writeMarkers(markers, logger));
    return { ...response, reason: `${response.reason}. ${advice}` };
  };
}

/** Returns whether at least one was written. */
async function writeMarkers(markers: readonly File[], logger: StructuredLogger): Promise<boolean> {
  let isWritten = false;
  for (const { disk, path } of markers) {
    try {
      await disk.open(path, "create").close();
      await disk.syncDir(dirname(path));
      isWritten = true;
    } catch (error) {
      const message = "failed to record that this process is a copy; do not restart it while its original is down";
      logger.log("error", message, { error: (error as Error).message });
    }
  }
  return isWritten;
}

/** Call it for a member that serves. It has its own place in a cluster then, and may need to be replaced itself. */
export async function removeCopyMarkers(options: CopyMarkerOptions): Promise<void> {
  for (const { disk, path } of markersOf(options)) {
    try {
      if (!exists({ disk, path })) continue;
      disk.remove(path);
      await disk.syncDir(dirname(path));
    } catch (error) {
      options.logger.log("warn", `failed to delete ${path}: ${(error as Error).message}; the next start will retry`);
    }
  }
}
