// What a mirror does while one of its clusters does not answer: it tries again until it does, and says so once.
import { ClientError } from "../../../sdk/index.ts";
import { pause } from "../client/pause.ts";

export interface Persistence {
  /** `the source` or `the destination`. */
  readonly name: string;
  readonly signal: AbortSignal;
  /** Tells people. */
  readonly say: (text: string) => void;
}

const pauseMsFirst = 100;
const pauseMsMax = 5_000;

/** Whether a call may be made again and succeed. A mirror's writes may be repeated: they say what a key is, not what changes. */
const isPassing = (error: unknown): boolean =>
  error instanceof ClientError &&
  (error.retryable ||
    error.outcome === "unknown" ||
    error.code === "UNAVAILABLE" ||
    error.code === "DEADLINE_EXCEEDED");

/** Makes a call until it succeeds. Rejects when it fails for good, or when the signal aborts. */
export async function persist<Result>(call: () => Promise<Result>, options: Persistence): Promise<Result> {
  const { name, signal, say } = options;
  for (let attempt = 0; ; attempt++) {
    try {
      const result = await call();
      if (attempt > 0) say(`${name} answers again`);
      return result;
    } catch (error) {
      if (signal.aborted || !isPassing(error)) throw error;
      if (attempt === 0) say(`${name} does not answer, trying again until it does: ${(error as Error).message}`);
      await pause(Math.min(pauseMsMax, pauseMsFirst * 2 ** attempt), signal);
      signal.throwIfAborted();
    }
  }
}
