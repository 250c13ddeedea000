// Hooks that fetch, poll and stream API data. The last successful value is kept when a request fails.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { backoffMs } from "../../../../sdk/internal/backoff.ts";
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
export function useLoaded<T>(
  path: string | undefined,
  { intervalMs }: { readonly intervalMs?: number } = {},
): Loaded<T> {
  const [state, setState] = useState<{ path?: string; value?: T; error?: RequestError; loadedAtMs: number }>({
    loadedAtMs: 0,
  });
  const [round, setRound] = useState(0);
  const login = loginCount.value;
  useEffect(() => {
    if (path === undefined) return;
    const controller = new AbortController();
    const { signal } = controller;
    let timer: number | undefined;
    const load = async (isBackground: boolean): Promise<void> => {
      try {
        const value = await get<T>(path, { signal, isBackground });
        if (!signal.aborted) setState({ path, value, loadedAtMs: Date.now() });
      } catch (error) {
        if (!signal.aborted)
          setState((old) => ({ ...(old.path === path ? old : { loadedAtMs: 0 }), path, error: toRequestError(error) }));
      }
      if (intervalMs !== undefined && !signal.aborted) timer = window.setTimeout(again, intervalMs);
    };
    const again = (): void => {
      if (document.hidden) document.addEventListener("visibilitychange", () => void load(true), { once: true, signal });
      else void load(true);
    };
    void load(round > 0);
    return () => {
      controller.abort();
      window.clearTimeout(timer);
    };
  }, [path, intervalMs, round, login]);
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
export const whileVisible = (path: string): string | undefined => (isHidden.value ? undefined : path);

/** Waits before reconnect attempt number `attempt`, counted from 1. */
export const reconnectDelay = (attempt: number): Promise<void> =>
  new Promise((resolve) => window.setTimeout(resolve, backoffMs({ initialMs: 1_000, maxMs: 10_000 }, attempt)));

/**
 * Subscribes to a stream and reconnects with exponential backoff when it ends. `onStart` is called before the first
 * message of each connection. Returns the last error, or `undefined` while the stream is healthy.
 */
export function useStream<T>(
  path: string | undefined,
  { onStart, onMessage }: { onStart?(): void; onMessage(line: T): void },
): RequestError | undefined {
  const [error, setError] = useState<RequestError>();
  const handlers = useRef({ onStart, onMessage });
  handlers.current = { onStart, onMessage };
  const login = loginCount.value;
  useEffect(() => {
    if (path === undefined) return;
    const controller = new AbortController();
    const { signal } = controller;
    const subscribe = async (): Promise<void> => {
      let attempt = 0;
      while (!signal.aborted) {
        try {
          let isFirst = true;
          for await (const line of lines<T>(path, { signal, isBackground: true })) {
            if (isFirst) handlers.current.onStart?.();
            isFirst = false;
            attempt = 0;
            setError(undefined);
            handlers.current.onMessage(line);
          }
        } catch (reason) {
          if (signal.aborted) return;
          setError(toRequestError(reason));
        }
        await reconnectDelay(++attempt);
      }
    };
    void subscribe();
    return () => controller.abort();
  }, [path, login]);
  return error;
}
