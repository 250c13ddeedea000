// Starts programs on Windows, which has neither signals nor process groups. A job object contains the program and all its
// descendants, including orphans, and Windows ends them when this process dies. Node.js has no API for job objects.
import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { spawn as crossSpawn } from "cross-spawn";
import type koffi from "koffi";
import type { ProgramTree } from "./process-tree.ts";

type Handle = number;

type NativeFunction = (...args: unknown[]) => number;

/** Not an import, which a bundler would hoist: the single executable does not contain this optional dependency. */
function loadKoffi(): typeof koffi {
  try {
    return createRequire(import.meta.url)("koffi");
  } catch (cause) {
    const [reason] = (cause as Error).message.split("\n");
    throw new Error(`failed to load koffi: ${reason}; install Quorate with its optional dependencies`, { cause });
  }
}

/** Binds a function of kernel32.dll on first use. The function returns 0 on failure, and the binding throws instead. */
function bind(name: string, result: string, parameters: string[]): NativeFunction {
  const load = (): { readonly call: NativeFunction; readonly getLastError: NativeFunction } => {
    const kernel = loadKoffi().load("kernel32.dll");
    return { call: kernel.func(name, result, parameters), getLastError: kernel.func("uint32 GetLastError()") };
  };
  let native: ReturnType<typeof load> | undefined;
  return (...args) => {
    native ??= load();
    const value = native.call(...args);
    if (value === 0) throw new Error(`failed to call ${name}: Windows error ${native.getLastError()}`);
    return value;
  };
}

const createJob = bind("CreateJobObjectW", "intptr_t", ["void *", "void *"]);
const setJobInformation = bind("SetInformationJobObject", "int", ["intptr_t", "int", "void *", "uint32"]);
const queryJobInformation = bind("QueryInformationJobObject", "int", ["intptr_t", "int", "void *", "uint32", "void *"]);
const assignToJob = bind("AssignProcessToJobObject", "int", ["intptr_t", "intptr_t"]);
const terminateJob = bind("TerminateJobObject", "int", ["intptr_t", "uint32"]);
const openProcess = bind("OpenProcess", "intptr_t", ["uint32", "int", "uint32"]);
const getExitCode = bind("GetExitCodeProcess", "int", ["intptr_t", "void *"]);
const closeHandle = bind("CloseHandle", "int", ["intptr_t"]);

/** JOBOBJECT_BASIC_ACCOUNTING_INFORMATION */
const accounting = { informationClass: 1, sizeBytes: 48, activeProcessesOffset: 40 };
/** JOBOBJECT_EXTENDED_LIMIT_INFORMATION, on 64-bit systems */
const limits = { informationClass: 9, sizeBytes: 144, flagsOffset: 16 };
/** JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE */
const killOnClose = 0x2000;
/** JOB_OBJECT_LIMIT_SILENT_BREAKAWAY_OK */
const excludeDescendants = 0x1000;
/** PROCESS_TERMINATE, PROCESS_SET_QUOTA and PROCESS_QUERY_LIMITED_INFORMATION */
const processAccess = 0x1 | 0x100 | 0x1000;
/** The exit code of a running process (STILL_ACTIVE). */
const stillActive = 259;
/** The exit code that Node.js also gives to a process that it kills. */
const killedExitCode = 1;

function hasExited(processHandle: Handle): boolean {
  const code = Buffer.alloc(4);
  getExitCode(processHandle, code);
  return code.readUInt32LE() !== stillActive;
}

class Job implements ProgramTree {
  readonly #handle: Handle = createJob(null, null);

  constructor(limitFlags: number) {
    const information = Buffer.alloc(limits.sizeBytes);
    information.writeUInt32LE(limitFlags, limits.flagsOffset);
    setJobInformation(this.#handle, limits.informationClass, information, information.length);
  }

  add(pid: number): void {
    const processHandle = openProcess(processAccess, 0, pid);
    try {
      assignToJob(this.#handle, processHandle);
    } catch (error) {
      if (!hasExited(processHandle)) throw error;
    } finally {
      closeHandle(processHandle);
    }
  }

  /** Ends every process at once, whatever the signal. */
  signal(): void {
    terminateJob(this.#handle, killedExitCode);
  }

  isEmpty(): boolean {
    const information = Buffer.alloc(accounting.sizeBytes);
    queryJobInformation(this.#handle, accounting.informationClass, information, information.length, null);
    return information.readUInt32LE(accounting.activeProcessesOffset) === 0;
  }

  release(): void {
    closeHandle(this.#handle);
  }
}

/**
 * Starts a program in a new job. Unlike `spawn` of Node.js, it also finds and runs batch files such as `npm`.
 * @param includesDescendants A process in the job can never outlive this one, because the job is nested in that of libuv.
 */
export async function spawnInJob(
  file: string,
  args: readonly string[],
  options: SpawnOptions,
  includesDescendants: boolean,
): Promise<{ readonly child: ChildProcess; readonly tree: ProgramTree }> {
  const job = new Job(includesDescendants ? killOnClose : killOnClose | excludeDescendants);
  let child: ChildProcess | undefined;
  try {
    // cross-spawn would report a shell command that exits with 1 as a missing program.
    child = options.shell ? spawn(file, args, options) : crossSpawn(file, args, options);
    if (child.pid === undefined) throw (await once(child, "error"))[0];
    // Node.js cannot start a process suspended, so nothing may delay this: earlier descendants would not be in the job.
    job.add(child.pid);
    return { child, tree: job };
  } catch (error) {
    if (child?.pid !== undefined) child.kill();
    job.release();
    throw error;
  }
}
