// Routes requests by method and path.

import { TrieRouter } from "hono/router/trie-router";
import type { HttpRequest } from "./request.ts";
import { HttpError, type HttpResponse } from "./response.ts";

export interface Route {
  /** A path that ends with a slash is a prefix, followed by a name. */
  readonly path: string;
  /** Default: GET, which includes HEAD. */
  readonly method?: "PUT" | "any";
  /** `name` is empty for a route that takes none. */
  readonly handle: (request: HttpRequest, name: string) => HttpResponse | Promise<HttpResponse>;
}

export interface RouteMatch {
  readonly route: Route;
  readonly name: string;
}

/** Only the router of Hono is used. Its request would normalize the path, in which a key may have `//` or `..`. */
export class Routes {
  readonly #router = new TrieRouter<Route>();

  constructor(routes: readonly Route[]) {
    // The router returns its matches in the order in which they were added.
    for (const route of routes.toSorted((a, b) => b.path.length - a.path.length)) {
      const isPrefix = route.path.length > 1 && route.path.endsWith("/");
      this.#router.add("ALL", isPrefix ? `${route.path}:name{.*}` : route.path, route);
    }
  }

  /** Returns the first route among those with the longest matching path. @throws {HttpError} 404 or 405. */
  find(method: string, path: string): RouteMatch {
    const matches = this.#router.match("ALL", path)[0].map(([one]) => one);
    const candidates = matches.filter((one) => one.path === matches[0]!.path);
    if (candidates.length === 0) throw new HttpError(404, "not found; GET / lists the endpoints");
    // Health checkers may send HEAD. Node.js omits the response body automatically.
    const isRead = method === "GET" || method === "HEAD";
    const route = candidates.find((one) => one.method === "any" || one.method === (isRead ? undefined : method));
    if (route !== undefined) return { route, name: decodeName(path.slice(route.path.length)) };
    const allowed = candidates[0]!.method ?? "GET, HEAD";
    throw new HttpError(405, `method not allowed: use ${allowed}`, { Allow: allowed });
  }
}

/** Names may contain slashes, which only some clients percent-encode. */
function decodeName(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch {
    throw new HttpError(400, "invalid percent-encoding in path; encode a literal % as %25");
  }
}
