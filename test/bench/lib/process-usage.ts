// Reads CPU time and peak RSS from /proc. On other systems all values are NaN, which tables print as `-`.
import { readFileSync } from "node:fs";

/** USER_HZ, the unit of CPU times in /proc. */
const ticksPerSecond = 100;

/** CPU time so far, in seconds. */
export interface CpuTime {
  readonly user: number;
  readonly system: number;
}

/** CPU time of all threads, including exited ones. NaN if the process does not exist. */
export function cpuTimeOf(pid: number): CpuTime {
  return readCpuTime(`/proc/${pid}/stat`);
}

export function totalCpuSeconds(pids: readonly number[]): number {
  return pids.map(cpuTimeOf).reduce((sum, { user, system }) => sum + user + system, 0);
}

/**
 * Parses fields 14 and 15 of a stat file. Field 2 may contain spaces, so counting starts after its closing parenthesis.
 */
export function parseCpuTime(stat: string): CpuTime {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return { user: Number(fields[11]) / ticksPerSecond, system: Number(fields[12]) / ticksPerSecond };
}

function readCpuTime(path: string): CpuTime {
  try {
    return parseCpuTime(readFileSync(path, "latin1"));
  } catch {
    // The process or /proc does not exist.
    return { user: Number.NaN, system: Number.NaN };
  }
}

/** CPU seconds of all cores since boot. */
export interface MachineCpuTime {
  /** Includes `stolen`. */
  readonly busy: number;
  /** A core had work, but the hypervisor ran something else. */
  readonly stolen: number;
}

export function machineCpuTime(): MachineCpuTime {
  try {
    return parseMachineCpu(readFileSync("/proc/stat", "latin1"));
  } catch {
    // /proc does not exist.
    return { busy: Number.NaN, stolen: Number.NaN };
  }
}

/**
 * Sums the first line of /proc/stat, excluding idle and iowait (fields 4 and 5) and guest time, which is counted twice
 * (9 and 10).
 */
export function parseMachineCpu(stat: string): MachineCpuTime {
  const [, user, nice, system, , , interrupts, softInterrupts, stolen] = stat.split("\n")[0]!.split(/\s+/).map(Number);
  const busy = user! + nice! + system! + interrupts! + softInterrupts! + stolen!;
  return { busy: busy / ticksPerSecond, stolen: stolen! / ticksPerSecond };
}

/** The peak RSS of a process, in bytes. */
export function peakMemoryBytes(pid: number): number {
  try {
    return parsePeakMemory(readFileSync(`/proc/${pid}/status`, "latin1"));
  } catch {
    // The process or /proc does not exist.
    return Number.NaN;
  }
}

/** Returns the resident memory that is not backed by a file, or NaN if the process or /proc does not exist. */
export function anonymousMemoryBytes(pid: number): number {
  try {
    return Number(/^RssAnon:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1]) * 1024;
  } catch {
    return Number.NaN;
  }
}

export function parsePeakMemory(status: string): number {
  const kibibytes = /^VmHWM:\s+(\d+) kB$/m.exec(status)?.[1];
  return kibibytes === undefined ? Number.NaN : Number(kibibytes) * 1024;
}
