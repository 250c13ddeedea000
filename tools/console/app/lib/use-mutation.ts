// Hook that sends a write request and tracks its pending and error state.
import { useState } from "preact/hooks";
import { post, type RequestError, toRequestError } from "./api.ts";

export interface Mutation {
  readonly isBusy: boolean;
  /** Error of the last request, if it failed. */
  readonly error: RequestError | undefined;
  /** Resolves to true if the request succeeded. */
  send(path: string, body: unknown): Promise<boolean>;
  /** Like `send`, for work that is more than one request or needs the response. */
  run(work: () => Promise<unknown>): Promise<boolean>;
}

export function useMutation(): Mutation {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<RequestError>();
  const run = async (work: () => Promise<unknown>): Promise<boolean> => {
    setBusy(true);
    setError(undefined);
    try {
      await work();
      return true;
    } catch (reason) {
      setError(toRequestError(reason));
      return false;
    } finally {
      setBusy(false);
    }
  };
  return { isBusy, error, run, send: (path, body) => run(() => post(path, body)) };
}
