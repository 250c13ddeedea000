// Runs a scenario once to list its file-system calls, then once per call with that call failing.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { isLongRun } from "../../../support/iterations.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { tempDir } from "../../../support/temp-dir.ts";

export interface Trial {
  /** Environment for the process that gets the fault. */
  readonly env: { readonly [name: string]: string };
  /** Runs work that may fail, but only after the fault was injected. Returns whether it succeeded. */
  attempt(work: () => Promise<unknown>): Promise<boolean>;
}

export interface Scenario {
  /** Calls below this directory are traced. */
  readonly faultDir: string;
  /** The trace lines of the operation: from the first match of `first` to the last match of `last`. */
  readonly first: RegExp;
  readonly last: RegExp;
  /** Runs the operation, then checks the data without faults. */
  run(trial: Trial): Promise<void>;
}

interface Call {
  readonly line: string;
  readonly occurrence: number;
}

const faults = { EIO: constants.errno.EIO, ENOSPC: constants.errno.ENOSPC, SIGKILL: 0 };
type Fault = keyof typeof faults;

/** A short run fails every rename and fsync with EIO. A long run also has the other calls, ENOSPC and SIGKILL. */
function faultsFor({ line, occurrence }: Call): readonly Fault[] {
  if (!isLongRun) return /^(rename|fsync) /.test(line) ? ["EIO"] : [];
  // Of LMDB's own calls, those of a commit return errors that the member handles. The others get SIGKILL only.
  const isCommit = /^fsync /.test(line) || (/^write .*data\.mdb$/.test(line) && occurrence > 1);
  if (/^(?!unlink).*\.mdb$/.test(line) && !isCommit) return ["SIGKILL"];
  if (/^(read|readdir|statfs) /.test(line)) return ["EIO"];
  return /^(open|unlink|rmdir) /.test(line) ? ["EIO", "SIGKILL"] : ["EIO", "ENOSPC", "SIGKILL"];
}

/** Compiles inject.c into `dir`, and returns the path of the library. */
export function buildInjector(dir: string): string {
  const [source, library] = [join(repositoryRoot, "test/robustness/crash/fs-faults/inject.c"), join(dir, "inject.so")];
  execFileSync("cc", ["-shared", "-fPIC", "-o", library, source, "-ldl"]);
  return library;
}

/** @param prepare Fills a directory, which is reset to that state before each trial. */
export async function sweepFaults(t: TestContext, prepare: (dir: string) => Promise<Scenario>): Promise<void> {
  const scratch = realpathSync(tempDir(t));
  const [dir, template] = [join(scratch, "work"), join(scratch, "template")];
  const [library, traceFile] = [buildInjector(scratch), join(scratch, "trace")];
  const scenario = await prepare(dir);
  cpSync(dir, template, { recursive: true });
  const trace = (): string[] => readFileSync(traceFile, "utf8").split("\n");
  const run = async ({ line, occurrence }: Call, fault: Fault): Promise<void> => {
    rmSync(dir, { recursive: true });
    cpSync(template, dir, { recursive: true });
    await scenario.run({
      env: {
        LD_PRELOAD: library,
        UV_USE_IO_URING: "0",
        FAULT_DIR: scenario.faultDir,
        FAULT_TRACE: traceFile,
        FAULT_CALL: line,
        FAULT_OCCURRENCE: String(occurrence),
        FAULT_ERRNO: String(faults[fault]),
      },
      async attempt(work) {
        try {
          await work();
          return true;
        } catch (error) {
          // A member may fail or stop, but not hang.
          if (!trace().includes("injected") || /timed out after \d+ ms before printing/.test(String(error)))
            throw error;
          return false;
        }
      },
    });
  };

  await run({ line: "", occurrence: 0 }, "EIO");
  const lines = trace();
  const from = lines.findIndex((line) => scenario.first.test(line));
  const to = lines.findLastIndex((line) => scenario.last.test(line));
  assert(from >= 0 && to > from, `the operation is missing from the trace:\n${lines.join("\n")}`);
  const calls = lines.map((line, i) => ({
    line,
    occurrence: lines.slice(0, i + 1).filter((other) => other === line).length,
  }));
  let [planned, injected] = [0, 0];
  for (const call of calls.slice(from, to + 1)) {
    for (const fault of faultsFor(call)) {
      planned++;
      await t.test(`${fault} at ${call.line} (${call.occurrence})`, async () => {
        await run(call, fault);
        if (trace().includes("injected")) injected++;
        // How often a call repeats depends on batching, which differs between runs.
        else assert(call.occurrence > 1, "the call was not made");
      });
    }
  }
  t.diagnostic(`${injected} of ${planned} faults injected and survived`);
}
