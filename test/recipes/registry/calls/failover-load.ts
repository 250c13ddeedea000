// Sends calls of several kinds concurrently, and a signal to one of the processes that serve them.
import type { TestProcess } from "../../../support/process.ts";

/** Calls in flight for each kind. */
const concurrency = 8;

/** The time limit of a call that is not idempotent. */
export const writeTimeoutMs = 10_000;
/** The time limit of the other calls, which leave a frozen instance when its registration expires. */
export const readTimeoutMs = 120_000;

export interface Load {
  /** Functions by kind. Each receives a unique ID and rejects if the call fails. */
  readonly calls: { readonly [kind: string]: (id: string) => Promise<unknown> };
  /** The minimum number of calls of each kind. */
  readonly count: number;
  /** The start of each ID. */
  readonly prefix?: string;
  readonly victim: TestProcess;
  readonly signal: NodeJS.Signals;
}

export interface LoadResult {
  readonly kind: string;
  sent: number;
  /** The IDs of the calls that succeeded. */
  readonly succeeded: string[];
  /** The error messages of the others. */
  readonly failures: string[];
}

/** Returns one result for each kind, in order. After SIGTERM, the load continues until the victim has exited. */
export async function sendLoad({ calls, count, prefix = "", victim, signal }: Load): Promise<readonly LoadResult[]> {
  const results = Object.keys(calls).map((kind): LoadResult => ({ kind, sent: 0, succeeded: [], failures: [] }));
  // The signal arrives when every kind of call has warm connections and most of its calls still ahead.
  const warmUpCount = count / 5;
  let remaining: number[] | undefined;
  const hasMore = (index: number): boolean => {
    if (remaining === undefined && results.every(({ sent }) => sent >= warmUpCount)) {
      victim.signal(signal);
      remaining = results.map(() => count - warmUpCount);
    }
    if (remaining === undefined || remaining[index]!-- > 0) return true;
    return signal === "SIGTERM" && victim.isRunning;
  };
  const work = async (result: LoadResult, index: number): Promise<void> => {
    while (hasMore(index)) {
      const id = `${prefix}${result.kind}-${result.sent++}`;
      await calls[result.kind]!(id).then(
        () => result.succeeded.push(id),
        (error: Error) => result.failures.push(error.message),
      );
    }
  };
  await Promise.all(results.flatMap((result, index) => Array.from({ length: concurrency }, () => work(result, index))));
  return results;
}
