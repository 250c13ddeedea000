// Hook that runs a key search and accumulates the results.
import { useEffect, useRef, useState } from "preact/hooks";
import type { KeyPage, NamedKey, SearchUpdate } from "../../../shared/keys.ts";
import { get, lines, loginCount, type RequestError, toRequestError } from "../../lib/api.ts";
import { refreshCount } from "../../lib/load.ts";

export type SearchMode = "prefix" | "contains";

export interface Search {
  readonly keys: readonly NamedKey[];
  readonly state: "searching" | "done" | "full" | "stopped";
  /** Fraction of keys scanned, from 0 to 1. */
  readonly progress: number;
  readonly error: RequestError | undefined;
  /** A search may scan all keys, so it is not polled. The page shows its age instead. */
  readonly startedAtMs: number;
  stop(): void;
  loadMore(): void;
}

/** Debounce delay for each search mode. */
const pauseMs = { prefix: 120, contains: 350 } as const;

const retryMs = 5_000;

type State = Pick<Search, "keys" | "state" | "progress" | "error"> & { readonly next?: string | undefined };

const begun: State = { keys: [], state: "searching", progress: 0, error: undefined };

export function useSearch(wanted: string, mode: SearchMode): Search {
  const [state, setState] = useState(begun);
  const running = useRef<AbortController>(undefined);
  const [startedAtMs, setStartedAtMs] = useState(Date.now);
  const [login, refresh] = [loginCount.value, refreshCount.value];
  useEffect(() => {
    const controller = new AbortController();
    running.current = controller;
    const { signal } = controller;
    const run = async (isBackground: boolean): Promise<void> => {
      const request = { signal, isBackground };
      setStartedAtMs(Date.now());
      try {
        if (mode === "prefix") {
          const page = await get<KeyPage>(`/keys/list?${new URLSearchParams({ prefix: wanted })}`, request);
          setState({ ...begun, keys: page.keys, next: page.next, state: "done" });
          return;
        }
        setState(begun);
        const query = new URLSearchParams({ text: wanted, prefix: "" });
        for await (const { found, searched, total, end } of lines<SearchUpdate>(`/keys/search?${query}`, request)) {
          const progress = total === 0 ? 1 : Math.min(1, searched / total);
          const now = end === undefined ? "searching" : end === "full" ? "full" : "done";
          setState((old) => ({
            ...old,
            keys: found.length > 0 ? [...old.keys, ...found] : old.keys,
            progress,
            state: now,
          }));
        }
      } catch (reason) {
        if (signal.aborted) return;
        const error = toRequestError(reason);
        setState((old) => ({ ...old, state: "stopped", error }));
        if (error.code !== "FORBIDDEN") timer = window.setTimeout(() => void run(true), retryMs);
      }
    };
    let timer = window.setTimeout(() => void run(false), pauseMs[mode]);
    return () => {
      window.clearTimeout(timer);
      controller.abort();
    };
  }, [wanted, mode, login, refresh]);

  const { next } = state;
  const isLoading = useRef(false);
  const loadMore = async (): Promise<void> => {
    const signal = running.current?.signal;
    if (next === undefined || isLoading.current || signal === undefined) return;
    isLoading.current = true;
    try {
      const query = new URLSearchParams({ prefix: wanted, from: next });
      const page = await get<KeyPage>(`/keys/list?${query}`, { signal });
      if (!signal.aborted)
        setState((old) => ({ ...old, keys: [...old.keys, ...page.keys], next: page.next, error: undefined }));
    } catch (reason) {
      // The next scroll retries the request.
      if (!signal.aborted) setState((old) => ({ ...old, error: toRequestError(reason) }));
    } finally {
      isLoading.current = false;
    }
  };
  return {
    ...state,
    startedAtMs,
    stop: () => {
      running.current?.abort();
      setState((old) => ({ ...old, state: "stopped" }));
    },
    loadMore: () => void loadMore(),
  };
}
