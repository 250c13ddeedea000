// The memory limit of this process. `process.constrainedMemory` reads only the process's own cgroup, but the kernel also
// enforces the limit of every ancestor, such as a systemd slice or a Kubernetes pod.
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** Returns the lowest memory limit that applies to this process, in bytes, or 0 if there is none. */
export function memoryLimitBytes(): number {
  const limits = [process.constrainedMemory() ?? 0, ...cgroupLimits(readIfPresent)].filter((bytes) => bytes > 0);
  return limits.length === 0 ? 0 : Math.min(...limits);
}

/**
 * Returns the memory limits, in bytes, of this process's cgroup and of the ancestors that it can see.
 *
 * @param read Returns the text of a file, or an empty string if there is none.
 */
export function cgroupLimits(read: (path: string) => string): number[] {
  const groups = read("/proc/self/cgroup");
  const v1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m.exec(groups)?.[1];
  const v2 = /^0::(\/.*)$/m.exec(groups)?.[1];
  // Version 1 reports the lowest limit of all ancestors itself. A container may have its own cgroup mounted as the root.
  const texts =
    v1 === undefined
      ? ancestorsOf(v2).flatMap((dir) =>
          ["max", "high"].map((name) => read(posix.join(cgroupRoot, dir, `memory.${name}`))),
        )
      : [v1, "/"].map((dir) => hierarchicalLimitIn(read(posix.join(cgroupRoot, "memory", dir, "memory.stat"))));
  // No limit is "max" in version 2, and almost 2^63 in version 1.
  return texts.map(Number).filter((bytes) => Number.isSafeInteger(bytes) && bytes > 0);
}

const cgroupRoot = "/sys/fs/cgroup";

const hierarchicalLimitIn = (stat: string): string => /^hierarchical_memory_limit (\d+)$/m.exec(stat)?.[1] ?? "";

/** Includes `path` itself. A path with ".." is outside the cgroup namespace, whose limits then do not apply. */
function ancestorsOf(path: string | undefined): string[] {
  if (path === undefined || path.split("/").includes("..")) return [];
  return path === "/" ? [path] : [path, ...ancestorsOf(posix.dirname(path))];
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // Other systems have no cgroups, the root cgroup has no limit files, and a sandbox may hide them.
    return "";
  }
}
