// Evaluates registered schemas on worker threads. Applications write the schemas, and one can take arbitrarily long, so
// they must not run on the event loop of a process that serves others, such as the console.
import { dirname, extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { runInNewContext } from "node:vm";
import { Worker } from "node:worker_threads";
import type { Timer } from "../../../lib/time/clock.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { reasonOf } from "../../errors.ts";
import { Condition } from "../../internal/condition.ts";
import type { SchemaJob, SchemaVerdict } from "./schema-check.ts";

/** The time limit for checking a release against all of its schemas. */
const defaultTimeoutMs = 5000;
const maxThreads = 4;
const maxHeapMiB = 512;
/** Starting a thread takes far longer than most jobs, so one is kept for the next job. */
const idleTimeoutMs = 10_000;

/** The configurations that have a thread. Each gets one, so that its slow schemas do not delay the others. */
const busy = new Set<string>();
const released = new Condition();
let idle: { readonly worker: Worker; readonly timer: Timer } | undefined;

export interface SchemaVerdicts {
  /** In the order of the job's schemas. */
  readonly verdicts: readonly SchemaVerdict[];
  /** Why the next schema, and those after it, have no verdict. */
  readonly failure?: string | undefined;
}

/** Evaluates the schemas of the configuration `name`. Rejects only if `signal` aborts. */
export async function checkSchemas(
  name: string,
  job: SchemaJob,
  signal: AbortSignal,
  timeoutMs = defaultTimeoutMs,
): Promise<SchemaVerdicts> {
  if (job.schemas.length === 0) return { verdicts: [] };
  await released.until(() => tryAcquire(name), signal);
  try {
    signal.throwIfAborted();
    const worker = takeWorker();
    const result = worker === undefined ? undefined : await runOnThread(worker, job, signal, timeoutMs);
    return result ?? (await runHere(job, timeoutMs));
  } finally {
    busy.delete(name);
    released.notifyAll();
  }
}

/** Checks and takes the slot in one step, because all waiters wake up together. */
function tryAcquire(name: string): boolean {
  if (busy.has(name) || busy.size >= maxThreads) return false;
  busy.add(name);
  return true;
}

/** Returns `undefined` if this process cannot have the thread. */
function takeWorker(): Worker | undefined {
  const kept = idle;
  idle = undefined;
  kept?.timer?.cancel();
  kept?.worker.ref();
  if (kept !== undefined) return kept.worker;
  try {
    const own = fileURLToPath(import.meta.url);
    // Some of Node's options, such as `--input-type`, prevent a worker from starting.
    const options = { execArgv: [], resourceLimits: { maxOldGenerationSizeMb: maxHeapMiB } };
    const script = join(dirname(own), `schema-check-worker${extname(own)}`);
    // A job has its own listener. An error after the job must not crash the process.
    return new Worker(script, options).on("error", () => undefined);
  } catch {
    return undefined;
  }
}

function keepWorker(worker: Worker): void {
  if (idle !== undefined) return void worker.terminate();
  worker.unref();
  const onIdle = (): void => {
    idle = undefined;
    void worker.terminate();
  };
  idle = { worker, timer: globalClock.setTimer(idleTimeoutMs, onIdle) };
}

/** Resolves with `undefined` if the thread does not start. */
function runOnThread(
  worker: Worker,
  job: SchemaJob,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<SchemaVerdicts | undefined> {
  return new Promise((resolve, reject) => {
    const verdicts: SchemaVerdict[] = [];
    let timer: Timer | undefined;
    const end = (): void => {
      timer?.cancel();
      signal.removeEventListener("abort", onAbort);
      worker.off("message", onMessage).off("error", onError);
      if (verdicts.length === job.schemas.length) keepWorker(worker);
      else void worker.terminate();
    };
    const finish = (result: SchemaVerdicts | undefined): void => {
      end();
      resolve(result);
    };
    const onAbort = (): void => {
      end();
      reject(signal.reason);
    };
    const onError = (error: unknown): void => {
      const hasStarted = timer !== undefined;
      finish(hasStarted ? { verdicts, failure: reasonOf(error) } : undefined);
    };
    const onTimeout = (): void => finish({ verdicts, failure: tooSlow(timeoutMs) });
    const onMessage = (verdict: SchemaVerdict | null): void => {
      // `null` announces the start of the job, so that the startup of the thread does not count against the limit.
      if (verdict === null) {
        timer = globalClock.setTimer(timeoutMs, onTimeout, { ref: true });
        return;
      }
      verdicts.push(verdict);
      if (verdicts.length === job.schemas.length) finish({ verdicts });
    };
    signal.addEventListener("abort", onAbort);
    worker.on("message", onMessage).on("error", onError);
    try {
      worker.postMessage(job);
    } catch (error) {
      finish({ verdicts, failure: reasonOf(error) });
    }
  });
}

/** For a process without the thread: a bundler has left out its script, or Node's permission model forbids it. */
async function runHere(job: SchemaJob, timeoutMs: number): Promise<SchemaVerdicts> {
  const { checkSchema } = await import("./schema-check.ts");
  const verdicts: SchemaVerdict[] = [];
  const run = (): void => {
    for (const schema of job.schemas) verdicts.push(checkSchema(schema, job));
  };
  try {
    runInNewContext("run()", { run }, { timeout: timeoutMs });
    return { verdicts };
  } catch {
    // `checkSchema` catches everything but the timeout.
    return { verdicts, failure: tooSlow(timeoutMs) };
  }
}

const tooSlow = (timeoutMs: number): string =>
  `they take more than ${timeoutMs} ms together; simplify them, or use force to skip validation`;
