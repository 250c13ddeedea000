// What pages show: asked for once, again after a while, or followed. What was good last stays when an answer does not come.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { get, lines, loginCount, type RequestError, toRequestError } from "./api.ts";

export interface Loaded<T> {
  /** The last good answer. */
  readonly value: T | undefined;
  /** Why the last request failed; `undefined` while all is well. */
  readonly error: RequestError | undefined;
  /** When the value came, in milliseconds since 1970. */
  readonly loadedAtMs: number;
  reload(): void;
}

/**
 * Loads from a path, and again every `everyMs` while somebody can see the page. `undefined` for a path loads nothing. A new path
 * forgets the value of the old one.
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

/** A path to follow only while somebody can see the page: a browser has six connections to the console for all its tabs. */
export const whileSeen = (path: string): string | undefined => (isHidden.value ? undefined : path);

const retryMs = 2_000;

/**
 * Follows what the server sends line by line, and begins anew when that ends. `onStart` is called before the first line of each
 * beginning: forget what you have. Returns why nothing comes; `undefined` while all is well.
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
