// Work that is done while something is owned: one outcome of the work and of the ownership.
import type { ReleaseResult } from "./ownership.ts";

/** What can be owned while something runs. */
export interface Releasable {
  readonly name: string;
  release(): Promise<ReleaseResult>;
}

/** Runs `body` with something owned, releases it, and makes one outcome of both. */
export async function runOwning<O extends Releasable, T>(owned: O, body: (owned: O) => Promise<T> | T): Promise<T> {
  const failures: unknown[] = [];
  let value: T | undefined;
  try {
    value = await body(owned);
  } catch (error) {
    failures.push(error);
  }
  try {
    const result = await owned.release();
    if (!result.released) {
      if (isEcho(failures[0], result.lost)) failures.pop();
      failures.push(result.lost);
    }
  } catch (error) {
    failures.push(error);
  }
  if (failures.length > 1) throw new AggregateError(failures, `${owned.name}: ${failures.map(String).join("; and ")}`);
  if (failures.length === 1) throw failures[0];
  return value as T;
}

/** Whether an error only repeats that something was lost: thrown from the aborted signal, or by a call that it ended. */
function isEcho(error: unknown, lost: Error): boolean {
  for (let current = error; current instanceof Error; current = current.cause) {
    if (current === lost || current.name === "AbortError") return true;
  }
  return false;
}
