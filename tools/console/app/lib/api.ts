// Client for the console API. A `LOGIN_REQUIRED` error updates `session`, which opens the login dialog over the current
// page.
import { computed, signal } from "@preact/signals";
import { backoffMs } from "../../../../lib/time/backoff.ts";
import type { Attempt, ErrorResponse, SessionState } from "../../shared/session.ts";
import { language, texts } from "./language.ts";
import { chunksOf } from "./stream.ts";
import { setUnknownWrite, unknownWrites } from "./unknown-writes.ts";

/** A failed API request. `code` is stable; see `http/api-error.ts` on the server. */
export class RequestError extends Error {
  override readonly name = "RequestError";
  readonly code: string;
  readonly details: unknown;

  constructor(code: string, message: string, details?: unknown) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

export const toRequestError = (error: unknown): RequestError =>
  error instanceof RequestError ? error : new RequestError("FAILED", String(error));

export interface RequestOptions {
  readonly signal?: AbortSignal;
  /** Marks automatic polling. Background requests do not reset the session's idle timeout. */
  readonly isBackground?: boolean;
}

/** The current user and write mode; `undefined` until loaded. */
export const session = signal<SessionState | undefined>(undefined);

/** The user whose data the page holds. It outlasts an expired session, so that the same user can continue. */
export const pageUser = computed(() => session.value?.user);

/** Calls `forget` when the page's user has logged out or been replaced. State outside of components must use it. */
export function onUserGone(forget: () => void): void {
  let owner: string | undefined;
  pageUser.subscribe((user) => {
    if (owner !== undefined) forget();
    owner = user;
  });
}

/** Incremented on every login, so that hooks retry requests that failed without a session. */
export const loginCount = signal(0);

/** Incremented when the store has been restored or replaced, which outdates all data and revisions of the page. */
export const storeChanges = signal(0);
let storeId: string | undefined;

const text = texts({
  en: {
    unknown: (cause: string) =>
      `The outcome of this change is unknown (${cause}). Check whether it was applied before you repeat it.`,
    unreachable: "failed to connect to the console",
    status: (code: number) => `request failed with HTTP status ${code}`,
  },
  zh: {
    unknown: (cause) => `此变更的结果未知（${cause}）。重试之前，请先检查它是否已生效。`,
    unreachable: "无法连接到控制台",
    status: (code) => `请求失败，HTTP 状态码 ${code}`,
  },
});

const base = "/ui/api";

export const apiUrl = (path: string): string => `${base}${path}`;

async function send(
  path: string,
  init: Pick<RequestInit, "method" | "body"> & { readonly headers?: Record<string, string> },
  { signal, isBackground = false }: RequestOptions,
): Promise<Response> {
  const headers: Record<string, string> = {
    "quorate-console": isBackground ? "background" : "page",
    "quorate-console-user": encodeURIComponent(pageUser.peek() ?? ""),
    "accept-language": language.value,
    ...(init.body === undefined ? {} : { "content-type": "application/json" }),
    ...init.headers,
  };
  let response: Response;
  try {
    response = await fetch(apiUrl(path), { ...init, headers, ...(signal === undefined ? {} : { signal }) });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new RequestError("UNREACHABLE", text().unreachable);
  }
  const previousId = storeId;
  storeId = response.headers.get("quorate-console-store") ?? storeId;
  if (previousId !== undefined && previousId !== storeId) storeChanges.value += 1;
  if (!response.ok) throw fromErrorResponse(await response.json().catch(() => undefined), response.status);
  return response;
}

function fromErrorResponse(response: ErrorResponse | undefined, status: number): RequestError {
  // Only a proxy responds without an error body.
  const fallback = status >= 500 ? "UNREACHABLE" : "FAILED";
  const { code, message, details } = response?.error ?? { code: fallback, message: text().status(status) };
  if (code === "LOGIN_REQUIRED" && session.value !== undefined && !session.value.isLoginRequired) {
    session.value = { ...session.value, isLoginRequired: true };
  }
  if (code === "USER_CHANGED") session.value = undefined;
  return new RequestError(code, message, details);
}

export async function get<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return (await send(path, {}, options)).json();
}

/** Sends a POST request that changes nothing in the cluster. */
export async function postQuery<T>(path: string, body: unknown, options: RequestOptions = {}): Promise<T> {
  return (await send(path, { method: "POST", body: JSON.stringify(body) }, options)).json();
}

/** Waits before reconnect attempt number `attempt`, counted from 1. Ends early if `signal` aborts. */
export function reconnectDelay(attempt: number, signal?: AbortSignal): Promise<void> {
  const delay = AbortSignal.timeout(Math.round(backoffMs({ initialMs: 1_000, maxMs: 10_000 }, attempt)));
  const end = AbortSignal.any([delay, signal ?? delay]);
  return new Promise((resolve) => (end.aborted ? resolve() : end.addEventListener("abort", () => resolve())));
}

export interface WriteOptions extends RequestOptions {
  /** Called when a response was lost. The counts in the final response then omit the work of the lost request. */
  onUnknown?(): void;
  /** The write ends the session, so after a lost response, the need to log in shows that it was applied. */
  readonly endsSession?: boolean;
}

/** The last write whose outcome has stayed unknown. If the user repeats it, it must not conflict with itself. */
let unsettled: string | undefined;

onUserGone(() => {
  unsettled = undefined;
  unknownWrites.value = new Map();
});

/** These end the search for an outcome, and say nothing about it. */
const interruptions = ["LOGIN_REQUIRED", "USER_CHANGED", "READ_ONLY", "OUTCOME_UNKNOWN"];

/**
 * Sends a write. If its outcome is unknown, the page says so, and this asks again until the outcome is known.
 *
 * @throws {RequestError} `OUTCOME_UNKNOWN` if that is impossible, or the user has stopped it.
 */
export async function post<T>(path: string, body: unknown, options: WriteOptions = {}): Promise<T> {
  const json = JSON.stringify(body);
  const stop = new AbortController();
  const signal = AbortSignal.any([stop.signal, options.signal ?? stop.signal]);
  signal.throwIfAborted();
  const store = storeId === undefined ? {} : { "quorate-console-store": storeId };
  let attempt: Attempt = unsettled === path + json ? "again" : "first";
  unsettled = undefined;
  let cause = text().unreachable;
  try {
    for (let count = 1; !signal.aborted; count++) {
      try {
        const headers = { ...store, "quorate-console-attempt": attempt };
        return await (
          await send(path, { method: "POST", body: json, headers }, { signal, isBackground: count > 1 })
        ).json();
      } catch (error) {
        // Any other error has cut the response short.
        const { code, message } = error instanceof RequestError ? error : { code: "UNREACHABLE", message: cause };
        if (count > 1 && code === "LOGIN_REQUIRED" && options.endsSession) return {} as T;
        cause = message;
        if (code === "OUTCOME_UNKNOWN" || (count > 1 && interruptions.includes(code))) break;
        if (code !== "OUTCOME_PENDING" && code !== "UNREACHABLE") throw error;
      }
      attempt = "check";
      options.onUnknown?.();
      setUnknownWrite(stop, { reason: cause, end: () => stop.abort() });
      await reconnectDelay(count, signal);
    }
  } finally {
    setUnknownWrite(stop, undefined);
  }
  unsettled = path + json;
  // The caller can no longer show the error.
  if (options.signal?.aborted)
    setUnknownWrite(stop, { reason: undefined, end: () => setUnknownWrite(stop, undefined) });
  throw new RequestError("OUTCOME_UNKNOWN", text().unknown(cause));
}

/** Streams a newline-delimited JSON response. */
export async function* lines<T>(path: string, options: RequestOptions = {}): AsyncGenerator<T> {
  const { body } = await send(path, {}, options);
  let rest = "";
  for await (const chunk of chunksOf(body!.pipeThrough(new TextDecoderStream()))) {
    const parts = (rest + chunk).split("\n");
    rest = parts.pop()!;
    for (const part of parts) {
      if (part === "") continue;
      const line = JSON.parse(part) as T | ErrorResponse;
      if (typeof line === "object" && line !== null && "error" in line) throw fromErrorResponse(line, 500);
      yield line as T;
    }
  }
}

export async function loadSession(): Promise<void> {
  session.value = await get<SessionState>("/session");
}

/** Tells the other tabs, which share the cookie. A hidden tab sends no request that would reveal the change. */
const tabs = new BroadcastChannel("quorate-console.session");

tabs.addEventListener("message", ({ data }: MessageEvent<{ readonly user: string | undefined }>) => {
  const state = session.value;
  if (state?.user !== undefined && state.user === data.user) {
    session.value = { ...state, isLoginRequired: false };
    loginCount.value += 1;
  } else {
    // The shell removes the page and loads the session again.
    session.value = undefined;
  }
});

export async function logIn(name: string, password: string): Promise<void> {
  await postQuery("/login", { name, password });
  tabs.postMessage({ user: name });
  await loadSession();
  loginCount.value += 1;
}

export async function logOut(): Promise<void> {
  await postQuery("/logout", {});
  tabs.postMessage({ user: undefined });
  session.value = undefined;
}
