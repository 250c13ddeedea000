// Hooks that fetch, poll and stream API data. Data is polled unless it cannot change, and the last value is kept, with an
// error, while requests fail or hang.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { get, lines, loginCount, RequestError, type RequestOptions, reconnectDelay, toRequestError } from "./api.ts";
import { texts } from "./language.ts";

export interface Loaded<T> {
  /** The last successful response. */
  readonly value: T | undefined;
  /** Error of the last request; `undefined` if it succeeded. */
  readonly error: RequestError | undefined;
  /** When `value` was received, in milliseconds since the Unix epoch. */
  readonly loadedAtMs: number;
  reload(): void;
}

export interface LoadOptions {
  /** The shortest pause between two requests. Default: 5 s. */
  readonly intervalMs?: number;
  /**
   * The caller reloads the response when it changes, and polls something that needs the same permission. Only a failed
   * request is repeated.
   */
  readonly isFixed?: boolean;
}

const text = texts({ en: { slow: "waiting for a response" }, zh: { slow: "正在等待响应" } });

const slowError = (): RequestError => new RequestError("SLOW", text().slow);

/** A refresh that takes longer marks the value as stale. */
const slowMs = 5_000;
/** The pause is at least this many times the duration of a request, which bounds the load of an expensive one. */
const pauseFactor = 4;
/** The longest pause, and that after a denial, which the cluster may log. */
const maxPauseMs = 30_000;

/** Incremented to reload everything on the page. */
export const refreshCount = signal(0);

/** A permission has been revoked, so nothing that was read with it may stay on the page, even if it is fixed. */
const reloadAfterDenial = (): void => void (refreshCount.value += 1);

/** Polls `path` while the tab is visible. An `undefined` path fetches nothing. Changing it discards the previous value. */
export const useLoaded = <T>(path: string | undefined, options: LoadOptions = {}): Loaded<T> =>
  usePolled(path, (request) => get<T>(path!, request), options);

/** Like {@link useLoaded}, for work that is more than one request. `id` identifies what `read` reads. */
export function usePolled<T>(
  id: string | undefined,
  read: (request: RequestOptions) => Promise<T>,
  { intervalMs = 5_000, isFixed = false }: LoadOptions = {},
): Loaded<T> {
  const [state, setState] = useState<{ id?: string; value?: T; error?: RequestError; loadedAtMs: number }>({
    loadedAtMs: 0,
  });
  const [round, setRound] = useState(0);
  const [login, refresh] = [loginCount.value, refreshCount.value];
  useEffect(() => {
    if (id === undefined) return;
    const controller = new AbortController();
    const { signal } = controller;
    let timer: number | undefined;
    let lastTookMs = 0;
    let wasAllowed = false;
    const markSlow = (): void => setState((old) => (old.id === id ? { error: slowError(), ...old } : old));
    /** Returns the pause before the next attempt. */
    const attempt = async (isBackground: boolean): Promise<number | undefined> => {
      const startMs = performance.now();
      try {
        const value = await read({ signal, isBackground });
        if (!signal.aborted) setState({ id, value, loadedAtMs: Date.now() });
        wasAllowed = true;
        const tookMs = performance.now() - startMs;
        // One slow request may have waited for an election. Only two in a row are expensive.
        const costMs = Math.min(tookMs, lastTookMs);
        lastTookMs = tookMs;
        return isFixed ? undefined : Math.max(intervalMs, Math.min(maxPauseMs, pauseFactor * costMs));
      } catch (reason) {
        const error = toRequestError(reason);
        // What the user may no longer read does not stay on the page.
        const isDenied = error.code === "FORBIDDEN";
        if (!signal.aborted)
          setState((old) => ({ ...(old.id === id && !isDenied ? old : { loadedAtMs: 0 }), id, error }));
        if (isDenied && wasAllowed && !signal.aborted) reloadAfterDenial();
        if (isFixed && error.code === "NOT_FOUND") return undefined;
        return isDenied ? maxPauseMs : intervalMs;
      }
    };
    const load = async (isBackground: boolean): Promise<void> => {
      timer = window.setTimeout(markSlow, slowMs);
      const pauseMs = await attempt(isBackground);
      window.clearTimeout(timer);
      if (pauseMs !== undefined && !signal.aborted) timer = window.setTimeout(again, pauseMs);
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
  }, [id, intervalMs, isFixed, round, login, refresh]);
  const isCurrent = state.id === id;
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

export interface StreamOptions<T> {
  /** The longest time between two messages, if the server keeps to one. A connection that stays silent is replaced. */
  readonly intervalMs?: number;
  /** Called before the first message of each connection. */
  onStart?(): void;
  onMessage(line: T): void;
  /** Must discard the earlier messages, which the user may no longer read. */
  onDenied(): void;
}

/** How late a message may be. The server may have waited for the cluster. */
const lateMs = 15_000;

/**
 * Subscribes to a stream and reconnects with exponential backoff when it ends. Returns the last error, or `undefined`
 * while the stream is healthy.
 */
export function useStream<T>(path: string | undefined, options: StreamOptions<T>): RequestError | undefined {
  const [error, setError] = useState<RequestError>();
  const current = useRef(options);
  current.current = options;
  const login = loginCount.value;
  useEffect(() => {
    if (path === undefined) return;
    let isActive = true;
    let connection: AbortController;
    let heardAtMs = 0;
    // A connection that the network has dropped does not fail by itself.
    const watchdog = window.setInterval(() => {
      const { intervalMs = Number.POSITIVE_INFINITY } = current.current;
      if (Date.now() - heardAtMs > intervalMs + lateMs) connection.abort(slowError());
    }, 1_000);
    const subscribe = async (): Promise<void> => {
      let attempt = 0;
      let wasAllowed = false;
      while (isActive) {
        connection = new AbortController();
        const { signal } = connection;
        heardAtMs = Date.now();
        try {
          let isFirst = true;
          for await (const line of lines<T>(path, { signal, isBackground: true })) {
            if (isFirst) current.current.onStart?.();
            isFirst = false;
            attempt = 0;
            wasAllowed = true;
            heardAtMs = Date.now();
            setError(undefined);
            current.current.onMessage(line);
          }
        } catch (reason) {
          if (!isActive) return;
          const failure = toRequestError(signal.aborted ? signal.reason : reason);
          if (failure.code === "FORBIDDEN") {
            current.current.onDenied();
            if (wasAllowed) reloadAfterDenial();
            wasAllowed = false;
          }
          setError(failure);
        }
        await reconnectDelay(++attempt);
      }
    };
    void subscribe();
    return () => {
      isActive = false;
      window.clearInterval(watchdog);
      connection.abort();
    };
  }, [path, login]);
  return error;
}
