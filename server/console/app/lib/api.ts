// Client for the console API. A `LOGIN_REQUIRED` error updates `session`, which opens the login dialog over the current
// page.
import { signal } from "@preact/signals";
import type { Failure, SessionState } from "../../shared/session.ts";
import { language } from "./language.ts";
import { piecesOf } from "./stream.ts";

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

/** Incremented on every login, so that hooks retry requests that failed without a session. */
export const loginCount = signal(0);

const base = "/ui/api";

export const apiUrl = (path: string): string => `${base}${path}`;

async function send(
  path: string,
  init: RequestInit,
  { signal, isBackground = false }: RequestOptions,
): Promise<Response> {
  const headers: Record<string, string> = {
    "quorate-console": isBackground ? "background" : "page",
    "accept-language": language.value,
    ...(init.body === undefined ? {} : { "content-type": "application/json" }),
  };
  let response: Response;
  try {
    response = await fetch(apiUrl(path), { ...init, headers, ...(signal === undefined ? {} : { signal }) });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new RequestError("UNREACHABLE", "the console does not answer");
  }
  if (!response.ok) throw fromFailure(await response.json().catch(() => undefined), response.status);
  return response;
}

function fromFailure(answer: Failure | undefined, status: number): RequestError {
  const { code, message, details } = answer?.error ?? { code: "FAILED", message: `the console answered ${status}` };
  if (code === "LOGIN_NEEDED" && session.value !== undefined && !session.value.isLoginNeeded) {
    session.value = { ...session.value, isLoginNeeded: true };
  }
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
  for await (const text of piecesOf(body!.pipeThrough(new TextDecoderStream()))) {
    const parts = (rest + text).split("\n");
    rest = parts.pop()!;
    for (const part of parts) {
      if (part === "") continue;
      const line = JSON.parse(part) as T | Failure;
      if (typeof line === "object" && line !== null && "error" in line) throw fromFailure(line, 500);
      yield line as T;
    }
  }
}

export async function loadSession(): Promise<void> {
  session.value = await get<SessionState>("/session");
}

export async function logIn(name: string, password: string): Promise<void> {
  await post("/login", { name, password });
  await loadSession();
  loginCount.value += 1;
}

export async function logOut(): Promise<void> {
  await post("/logout", {});
  await loadSession();
}
