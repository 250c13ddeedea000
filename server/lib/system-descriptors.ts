// How many files and sockets this process may have open, and has.
import { readdirSync, readFileSync } from "node:fs";

/** Where the system does not say. A process begins with some thirty. */
const inUseGuess = 40;

/** Infinity where there is no limit, or none that is known. */
export function descriptorsMax(): number {
  const found = /^Max open files\s+(\d+)/m.exec(readIfExists("/proc/self/limits") ?? "")?.[1];
  return Number(found ?? reportedMax());
}

/** Systems without /proc tell it in the report that Node makes for a crash. */
function reportedMax(): number {
  const { report } = process as { report?: { getReport(): object } };
  const { userLimits } = (report?.getReport() ?? {}) as { userLimits?: { open_files?: { soft?: unknown } } };
  const soft = userLimits?.open_files?.soft;
  return typeof soft === "number" ? soft : Number.POSITIVE_INFINITY;
}

export function descriptorsInUse(): number {
  for (const dir of ["/proc/self/fd", "/dev/fd"]) {
    try {
      return readdirSync(dir).length;
    } catch {
      // Not every system has both, or one.
    }
  }
  return inUseGuess;
}

function readIfExists(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
}
