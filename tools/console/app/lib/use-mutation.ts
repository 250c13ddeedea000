// Hook that sends a write request and tracks its pending and error state.
import { signal } from "@preact/signals";
import { useEffect, useState } from "preact/hooks";
import { post, type RequestError, toRequestError, type WriteOptions } from "./api.ts";

export interface Mutation {
  readonly isBusy: boolean;
  /** Error of the last request, if it failed. */
  readonly error: RequestError | undefined;
  /** Resolves to true if the request succeeded. */
  send(path: string, body: unknown, options?: Omit<WriteOptions, "signal">): Promise<boolean>;
  /** Like `send`, for work that is more than one request or needs the response. `signal` aborts on unmount. */
  run(work: (signal: AbortSignal) => Promise<unknown>): Promise<boolean>;
}

/** The number of mutations in flight. Dialogs are locked while there is one. */
export const pendingMutations = signal(0);

export function useMutation(): Mutation {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<RequestError>();
  // A write that still waits for the cluster must not go out after the user has left the page.
  const [mounted] = useState(() => new AbortController());
  useEffect(() => () => mounted.abort(), [mounted]);
  const run: Mutation["run"] = async (work) => {
    setBusy(true);
    setError(undefined);
    pendingMutations.value += 1;
    try {
      await work(mounted.signal);
      return true;
    } catch (reason) {
      setError(toRequestError(reason));
      return false;
    } finally {
      pendingMutations.value -= 1;
      setBusy(false);
    }
  };
  return {
    isBusy,
    error,
    run,
    send: (path, body, options) => run((signal) => post(path, body, { ...options, signal })),
  };
}
