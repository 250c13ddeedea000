// The file descriptor limit and usage of this process.
import { readdirSync, readFileSync } from "node:fs";

/** Fallback for systems that do not list descriptors. A Node process starts with about 30. */
const inUseGuess = 40;

/** Returns the soft limit on open files, or Infinity if it is unlimited or unknown. */
export function maxDescriptors(): number {
  try {
    return Number(/^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? maxReported());
  } catch {
    return maxReported();
  }
}

let reportedLimit: number | undefined;

/** For systems without /proc. A diagnostic report blocks the event loop, so it is made once. Windows has no limit. */
function maxReported(): number {
  reportedLimit ??= process.platform === "win32" ? Number.POSITIVE_INFINITY : readReportedLimit();
  return reportedLimit;
}

function readReportedLimit(): number {
  const { report } = process as { report?: { excludeNetwork?: boolean; getReport(): object } };
  if (report === undefined) return Number.POSITIVE_INFINITY;
  const { excludeNetwork = false } = report;
  // Otherwise the report waits for a reverse DNS lookup of every open socket.
  report.excludeNetwork = true;
  const { userLimits } = report.getReport() as { userLimits?: { open_files?: { soft?: unknown } } };
  report.excludeNetwork = excludeNetwork;
  const soft = userLimits?.open_files?.soft;
  return typeof soft === "number" ? soft : Number.POSITIVE_INFINITY;
}

export function descriptorsInUse(): number {
  for (const dir of ["/proc/self/fd", "/dev/fd"]) {
    try {
      return readdirSync(dir).length;
    } catch {
      // The directory does not exist on every system; try the next one.
    }
  }
  return inUseGuess;
}
