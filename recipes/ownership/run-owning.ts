// Runs a function while holding a lock or leadership.
import type { ReleaseResult } from "./ownership.ts";

export interface Releasable {
  readonly name: string;
  release(): Promise<ReleaseResult>;
}

/** Runs `body`, releases `owned`, and rejects if either failed or ownership was lost. */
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
  if (failures.length > 1) throw new AggregateError(failures, `${owned.name}: ${failures.map(String).join("; ")}`);
  if (failures.length === 1) throw failures[0];
  return value as T;
}

/**
 * Returns whether an error is only a consequence of the loss: the signal's abort reason, or a call that it canceled.
 */
function isEcho(error: unknown, lost: Error): boolean {
  for (let current = error; current instanceof Error; current = current.cause) {
    if (current === lost || current.name === "AbortError") return true;
  }
  return false;
}
