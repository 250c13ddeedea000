// Calls the console API the way the UI does.
import type { ConsoleServer } from "../../../tools/console/console-server.ts";
import type { Attempt } from "../../../tools/console/shared/session.ts";

export interface ApiResponse<T> {
  readonly status: number;
  readonly body: T;
  /** The session cookie, if the response set one. */
  readonly cookie: string | undefined;
  readonly storeId: string | undefined;
}

export interface RequestOptions {
  /** If present, the request is a POST with this JSON body. */
  readonly body?: unknown;
  readonly cookie?: string | undefined;
  /** The user whose data the calling page shows. */
  readonly pageUser?: string;
  readonly attempt?: Attempt;
  /** The store whose data the calling page shows. */
  readonly storeId?: string | undefined;
}

export async function callApi<T>(
  { url }: ConsoleServer,
  path: string,
  options: RequestOptions = {},
): Promise<ApiResponse<T>> {
  const { body, cookie, pageUser, attempt = "first", storeId } = options;
  const response = await fetch(new URL(`api${path}`, url), {
    headers: {
      "quorate-console": "page",
      ...(cookie === undefined ? {} : { cookie }),
      "quorate-console-attempt": attempt,
      ...(storeId === undefined ? {} : { "quorate-console-store": storeId }),
      ...(pageUser === undefined ? {} : { "quorate-console-user": pageUser }),
    },
    ...(body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }),
  });
  return {
    status: response.status,
    body: (await response.json()) as T,
    cookie: response.headers.get("set-cookie")?.split(";")[0],
    storeId: response.headers.get("quorate-console-store") ?? undefined,
  };
}

/** Returns the whole body of a finite stream or a download. */
export async function textOf({ url }: ConsoleServer, path: string, { cookie }: RequestOptions = {}): Promise<string> {
  const headers = { "quorate-console": "page", ...(cookie === undefined ? {} : { cookie }) };
  return (await fetch(new URL(`api${path}`, url), { headers })).text();
}
