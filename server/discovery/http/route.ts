// Routes requests by path.

import type { HttpRequest } from "./request.ts";
import { HttpError, type HttpResponse } from "./response.ts";

export interface Route {
  /** A path that ends with a slash is a prefix, followed by a name. */
  readonly path: string;
  /** `name` is empty for a route that takes none. */
  readonly answer: (request: HttpRequest, name: string) => HttpResponse | Promise<HttpResponse>;
}

export interface Found {
  readonly route: Route;
  readonly name: string;
}

export function findRoute(routes: readonly Route[], path: string): Found | undefined {
  const route = routes.find((one) =>
    one.path.length > 1 && one.path.endsWith("/") ? path.startsWith(one.path) : path === one.path,
  );
  return route && { route, name: decodedName(path.slice(route.path.length)) };
}

/** Service names may contain slashes, which only some clients percent-encode. */
function decodedName(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch {
    throw new HttpError(400, "invalid percent-encoding in path; encode a literal % as %25");
  }
}
