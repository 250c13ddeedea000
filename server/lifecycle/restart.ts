// Restarts a member inside its process when it needs a repair, so that it heals without a supervisor.

import { keepProcessAlive } from "../../lib/time/keep-process-alive.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import { hasOpenFailed } from "../core/storage/open-guard.ts";
import { RepairRequiredError } from "./bootstrap/repair.ts";

interface Hooks {
  readonly onFailed: (error: unknown) => void;
  readonly signal?: AbortSignal;
}

interface Closable extends AsyncDisposable {
  close(): Promise<void>;
}

/** A thread may be stuck on the corrupt file. The process must then exit, and its next start repairs the member. */
const maxCloseMs = 15_000;

/** After a failed open, LMDB is unusable in this process. It must exit, and its next start repairs the member. */
const canRestart = (error: unknown): error is RepairRequiredError =>
  error instanceof RepairRequiredError && !hasOpenFailed();

/** Resolves like `start`. The properties of the result, such as the member ID, change with each repair. */
export async function startWithRepairs<Member extends Closable>(
  start: (hooks: Hooks) => Promise<Member>,
  hooks: Hooks,
): Promise<Member> {
  const closed = new AbortController();
  /** Undefined during a start. */
  let running: Member | undefined;
  let restarting: Promise<void> | undefined;

  const startIntact = async (signal: AbortSignal | undefined): Promise<Member> => {
    for (;;) {
      try {
        running = await start({ onFailed, ...(signal && { signal }) });
        return { ...running, close, [Symbol.asyncDispose]: close };
      } catch (error) {
        if (!canRestart(error)) throw error;
      }
    }
  };

  const restart = async (corrupt: Member, cause: Error): Promise<void> => {
    const processRef = keepProcessAlive();
    const late = systemClock.setTimer(maxCloseMs, () => hooks.onFailed(cause));
    try {
      await corrupt.close().finally(() => late.cancel());
      Object.assign(member, await startIntact(closed.signal));
    } catch (error) {
      if (!closed.signal.aborted) hooks.onFailed(error);
    } finally {
      processRef.cancel();
    }
  };

  function onFailed(error: unknown): void {
    if (!canRestart(error) || running === undefined) {
      hooks.onFailed(error);
      return;
    }
    const corrupt = running;
    running = undefined;
    restarting = restart(corrupt, error);
  }

  async function close(): Promise<void> {
    closed.abort();
    await restarting;
    await running?.close();
  }

  const member = await startIntact(hooks.signal);
  return member;
}
