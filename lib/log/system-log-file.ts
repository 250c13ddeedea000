// Log destinations: standard streams, and files with optional size-based rotation. File writes are synchronous, so
// lines logged before a crash are not lost.
import {
  closeSync,
  createReadStream,
  createWriteStream,
  existsSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  unlinkSync,
  writeSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";

export interface LogRotation {
  readonly maxSizeBytes: number;
  /** Days to retain rotated files; 0 for no limit. */
  readonly maxAgeDays: number;
  /** Number of rotated files to retain; 0 for no limit. */
  readonly maxBackups: number;
  /** Whether the timestamps in rotated file names use local time instead of UTC. */
  readonly isLocalTime: boolean;
  /** Whether rotated files are gzipped. */
  readonly compresses: boolean;
}

const ignoreError = (): void => undefined;

/** Returns a function that writes a line to a standard stream, and never throws. */
export function standardStream(name: "stderr" | "stdout"): (line: string) => void {
  const stream = process[name];
  // Ignore errors such as EPIPE: they cannot be reported anywhere and must not stop the member.
  if (!stream.listeners("error").includes(ignoreError)) stream.on("error", ignoreError);
  return (line) => {
    stream.write(line);
  };
}

export interface LogFile {
  /** Appends a line, including its newline. Returns false if that failed. Never throws. */
  write(line: string): boolean;
  /** The file must not be written afterwards. */
  close(): void;
}

/** For each open log file, the function that reopens it. */
const openFiles = new Set<() => void>();

/** Opens every log file again by its path, after another program has rotated it. Never throws. */
export function reopenLogFiles(): void {
  for (const reopen of openFiles) reopen();
}

/**
 * Opens a file for appending.
 * @param mode The permissions of a new file.
 * @param report Receives every failure after the file has been opened.
 * @throws Error if the file cannot be opened.
 */
export function openLogFile(
  path: string,
  { rotation, mode }: { readonly rotation: LogRotation | undefined; readonly mode?: number },
  report: Report,
): LogFile {
  // Never left closed: the number would be reused for a socket or a data file, and log lines would be written there.
  let descriptor = openSync(path, "a", mode);
  let sizeBytes = fstatSync(descriptor).size;
  // Rotation renames the path, which must not happen to a named pipe or to /dev/stdout.
  const canRotate = !path.startsWith("/dev/") && !lstatSync(path).isFIFO();
  let hasRotationFailed = false;
  const reopen = (): void => {
    mkdirSync(dirname(path), { recursive: true });
    const previous = descriptor;
    descriptor = openSync(path, "a", mode);
    sizeBytes = fstatSync(descriptor).size;
    closeSync(previous);
  };
  const tryReopen = (): void => {
    try {
      reopen();
    } catch (error) {
      report(`reopen ${path}`, error);
    }
  };
  if (canRotate) openFiles.add(tryReopen);
  const rotate = (rotation: LogRotation): void => {
    const backup = renameToBackup(path, rotation);
    reopen();
    hasRotationFailed = false;
    if (backup !== undefined && rotation.compresses)
      compress(backup).catch((error) => report(`compress ${backup}`, error));
    removeOldBackups(path, rotation, report);
  };
  /** Whether the file ends in the middle of a line, which must not swallow the next one. */
  let isTorn = false;
  const write = (line: string): boolean => {
    const bytes = Buffer.from(isTorn ? `\n${line}` : line);
    try {
      if (canRotate && rotation !== undefined && sizeBytes > 0 && sizeBytes + bytes.length > rotation.maxSizeBytes)
        rotate(rotation);
    } catch (error) {
      // Keep writing to the current file. The next line retries the rotation.
      if (!hasRotationFailed) report(`rotate ${path}`, error);
      hasRotationFailed = true;
    }
    try {
      // A nearly full disk accepts part of a line, and reports the error on the next write.
      for (let at = 0; at < bytes.length;) {
        const written = writeSync(descriptor, bytes, at);
        sizeBytes += written;
        at += written;
        isTorn = at < bytes.length;
      }
      return true;
    } catch (error) {
      report(`write the log to ${path}`, error);
      return false;
    }
  };
  const close = (): void => {
    openFiles.delete(tryReopen);
    closeSync(descriptor);
  };
  return { write, close };
}

type Report = (action: string, error: unknown) => void;

function splitName(path: string): { readonly stem: string; readonly ending: string } {
  const [, stem = "", ending = ""] = /^(.*?)(\.[^.]*)?$/s.exec(basename(path)) ?? [];
  return { stem, ending };
}

/** Renames `etcd.log` to `etcd-2026-01-31T10-20-30.123.log` and returns that path; undefined if the file was deleted. */
function renameToBackup(path: string, rotation: LogRotation): string | undefined {
  const { stem, ending } = splitName(path);
  const backup = join(dirname(path), `${stem}-${timeForName(new Date(), rotation.isLocalTime)}${ending}`);
  try {
    renameSync(path, backup);
    return backup;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

/** Removes backups beyond the configured count and age. */
function removeOldBackups(path: string, rotation: LogRotation, report: Report): void {
  const { stem, ending } = splitName(path);
  const dir = dirname(path);
  const dateOf = (name: string): string => {
    const plainName = name.replace(/\.gz$/, "");
    const isOwn = plainName.startsWith(`${stem}-`) && plainName.endsWith(ending);
    return isOwn ? plainName.slice(stem.length + 1, plainName.length - ending.length) : "";
  };
  const backups = readdirSync(dir).filter((name) => timePattern.test(dateOf(name)));
  const oldestDate = timeForName(new Date(Date.now() - rotation.maxAgeDays * 86_400_000), rotation.isLocalTime);
  for (const [index, name] of backups.sort().reverse().entries()) {
    const isTooMany = rotation.maxBackups > 0 && index >= rotation.maxBackups;
    const isTooOld = rotation.maxAgeDays > 0 && dateOf(name) < oldestDate;
    try {
      if (isTooMany || isTooOld) rmSync(join(dir, name), { force: true });
    } catch (error) {
      report(`remove the old log file ${name}`, error);
    }
  }
}

/** Compresses a rotated file in the background. On failure the uncompressed file is kept. */
async function compress(path: string): Promise<void> {
  const unfinished = `${path}.gz.tmp`;
  try {
    // The pipeline can fail before a stream has opened its file, which would then be created after the cleanup.
    const output = createWriteStream(unfinished, { fd: openSync(unfinished, "w", 0o600) });
    await pipeline(createReadStream(path), createGzip(), output);
    renameSync(unfinished, `${path}.gz`);
    unlinkSync(path);
  } catch (error) {
    rmSync(unfinished, { force: true });
    // A later rotation may have removed the file.
    if (existsSync(path)) throw error;
  }
}

/** Formats a timestamp that is safe in file names and sorts chronologically. */
function timeForName(date: Date, isLocalTime: boolean): string {
  const shifted = isLocalTime ? new Date(date.getTime() - date.getTimezoneOffset() * 60_000) : date;
  return shifted.toISOString().replaceAll(":", "-").replace("Z", "");
}

const timePattern = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}$/;
