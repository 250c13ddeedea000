// Sends something that somebody has decided, and keeps what came of it for the page.
import { useState } from "preact/hooks";
import { post, type RequestError, toRequestError } from "./api.ts";

export interface Sending {
  readonly isBusy: boolean;
  /** Why the last one was refused. */
  readonly error: RequestError | undefined;
  /** Whether it was done. */
  send(path: string, body: unknown): Promise<boolean>;
}

export function useSending(): Sending {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<RequestError>();
  const send = async (path: string, body: unknown): Promise<boolean> => {
    setBusy(true);
    setError(undefined);
    try {
      await post(path, body);
      return true;
    } catch (reason) {
      setError(toRequestError(reason));
      return false;
    } finally {
      setBusy(false);
    }
  };
  return { isBusy, error, send };
}
