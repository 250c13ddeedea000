// Hooks that fetch, poll and stream API data. The last successful value is kept when a request fails.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { get, lines, loginCount, type RequestError, toRequestError } from "./api.ts";

export interface Loaded<T> {
  /** The last successful response. */
  readonly value: T | undefined;
  /** Error of the last request; `undefined` if it succeeded. */
  readonly error: RequestError | undefined;
  /** When `value` was received, in milliseconds since the Unix epoch. */
  readonly loadedAtMs: number;
  reload(): void;
}

/**
 * Fetches `path`, and refetches it every `intervalMs` while the tab is visible. An `undefined` path fetches nothing.
 * Changing the path discards the previous value.
 */
export function useLoaded<T>(path: string | undefined, { everyMs }: { readonly everyMs?: number } = {}): Loaded<T> {
  const [state, setState] = useState<{ path?: string; value?: T; error?: RequestError; loadedAtMs: number }>({
    loadedAtMs: 0,
  });
  const [round, setRound] = useState(0);
  const login = loginCount.value;
  useEffect(() => {
    if (path === undefined) return;
    const ending = new AbortController();
    const { signal } = ending;
    let timer: number | undefined;
    const load = async (isBackground: boolean): Promise<void> => {
      try {
        const value = await get<T>(path, { signal, isBackground });
        if (!signal.aborted) setState({ path, value, loadedAtMs: Date.now() });
      } catch (error) {
        if (!signal.aborted)
          setState((old) => ({ ...(old.path === path ? old : { loadedAtMs: 0 }), path, error: toRequestError(error) }));
      }
      if (everyMs !== undefined && !signal.aborted) timer = window.setTimeout(again, everyMs);
    };
    const again = (): void => {
      if (document.hidden) document.addEventListener("visibilitychange", () => void load(true), { once: true, signal });
      else void load(true);
    };
    void load(round > 0);
    return () => {
      ending.abort();
      window.clearTimeout(timer);
    };
  }, [path, everyMs, round, login]);
  const isCurrent = state.path === path;
  return {
    value: isCurrent ? state.value : undefined,
    error: isCurrent ? state.error : undefined,
    loadedAtMs: state.loadedAtMs,
    reload: () => setRound((count) => count + 1),
  };
}

const isHidden = signal(document.hidden);

document.addEventListener("visibilitychange", () => {
  isHidden.value = document.hidden;
});

/**
 * Returns `path` only while the tab is visible. Browsers allow six connections per origin across all tabs, so hidden
 * tabs must not hold streams open.
 */
export const whileSeen = (path: string): string | undefined => (isHidden.value ? undefined : path);

const retryMs = 2_000;

/**
 * Subscribes to a stream and reconnects with exponential backoff when it ends. `onStart` is called before the first
 * message of each connection. Returns the last error, or `undefined` while the stream is healthy.
 */
export function useLines<T>(
  path: string | undefined,
  { onStart, onLine }: { onStart(): void; onLine(line: T): void },
): RequestError | undefined {
  const [error, setError] = useState<RequestError>();
  const handlers = useRef({ onStart, onLine });
  handlers.current = { onStart, onLine };
  const login = loginCount.value;
  useEffect(() => {
    if (path === undefined) return;
    const ending = new AbortController();
    const { signal } = ending;
    const follow = async (): Promise<void> => {
      while (!signal.aborted) {
        try {
          let isFirst = true;
          for await (const line of lines<T>(path, { signal, isBackground: true })) {
            if (isFirst) handlers.current.onStart();
            isFirst = false;
            setError(undefined);
            handlers.current.onLine(line);
          }
        } catch (reason) {
          if (signal.aborted) return;
          setError(toRequestError(reason));
        }
        await new Promise((resolve) => window.setTimeout(resolve, retryMs));
      }
    };
    void follow();
    return () => ending.abort();
  }, [path, login]);
  return error;
}
