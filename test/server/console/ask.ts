// Asks a console as its pages do.
import type { ConsoleServer } from "../../../server/console/console-server.ts";

export interface Answer<T> {
  readonly status: number;
  readonly body: T;
  /** To be sent along by whoever has logged in. */
  readonly cookie: string | undefined;
}

export interface AskOptions {
  /** Sent as JSON, with POST. */
  readonly body?: unknown;
  readonly cookie?: string | undefined;
}

export async function ask<T>({ url }: ConsoleServer, path: string, options: AskOptions = {}): Promise<Answer<T>> {
  const { body, cookie } = options;
  const response = await fetch(new URL(`api${path}`, url), {
    headers: { "quorate-console": "page", ...(cookie === undefined ? {} : { cookie }) },
    ...(body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }),
  });
  return {
    status: response.status,
    body: (await response.json()) as T,
    cookie: response.headers.get("set-cookie")?.split(";")[0],
  };
}

/** Lines of an answer that has an end, or a file. */
export async function textOf({ url }: ConsoleServer, path: string, { cookie }: AskOptions = {}): Promise<string> {
  const headers = { "quorate-console": "page", ...(cookie === undefined ? {} : { cookie }) };
  return (await fetch(new URL(`api${path}`, url), { headers })).text();
}
