// Client for the console API. A `LOGIN_REQUIRED` error updates `session`, which opens the login dialog over the current
// page.
import { computed, signal } from "@preact/signals";
import type { ErrorResponse, SessionState } from "../../shared/session.ts";
import { language, texts } from "./language.ts";
import { chunksOf } from "./stream.ts";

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

const text = texts({
  en: {
    unreachable: "failed to connect to the console",
    status: (code: number) => `request failed with HTTP status ${code}`,
  },
  zh: { unreachable: "无法连接到控制台", status: (code) => `请求失败，HTTP 状态码 ${code}` },
});

const base = "/ui/api";

export const apiUrl = (path: string): string => `${base}${path}`;

async function send(
  path: string,
  init: RequestInit,
  { signal, isBackground = false }: RequestOptions,
): Promise<Response> {
  const headers: Record<string, string> = {
    "quorate-console": isBackground ? "background" : "page",
    "quorate-console-user": encodeURIComponent(pageUser.peek() ?? ""),
    "accept-language": language.value,
    ...(init.body === undefined ? {} : { "content-type": "application/json" }),
  };
  let response: Response;
  try {
    response = await fetch(apiUrl(path), { ...init, headers, ...(signal === undefined ? {} : { signal }) });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new RequestError("UNREACHABLE", text().unreachable);
  }
  if (!response.ok) throw fromErrorResponse(await response.json().catch(() => undefined), response.status);
  return response;
}

function fromErrorResponse(response: ErrorResponse | undefined, status: number): RequestError {
  const { code, message, details } = response?.error ?? { code: "FAILED", message: text().status(status) };
  if (code === "LOGIN_REQUIRED" && session.value !== undefined && !session.value.isLoginRequired) {
    session.value = { ...session.value, isLoginRequired: true };
  }
  if (code === "USER_CHANGED") session.value = undefined;
  return new RequestError(code, message, details);
}

export async function get<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return (await send(path, {}, options)).json();
}

export async function post<T>(path: string, body: unknown, options: RequestOptions = {}): Promise<T> {
  return (await send(path, { method: "POST", body: JSON.stringify(body) }, options)).json();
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
  await post("/login", { name, password });
  tabs.postMessage({ user: name });
  await loadSession();
  loginCount.value += 1;
}

export async function logOut(): Promise<void> {
  await post("/logout", {});
  tabs.postMessage({ user: undefined });
  session.value = undefined;
}
