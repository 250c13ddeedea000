// Routes HTTP requests by the first segment of their path.
import type { HttpHandler } from "../../transport/http/http-handler.ts";

/** Handlers keyed by the first path segment. */
export interface Mounts {
  readonly [name: string]: HttpHandler;
}

export function createRouter(mounts: Mounts, fallback: HttpHandler): HttpHandler {
  const byName = new Map(Object.entries(mounts));
  return (request) => {
    const [, name = ""] = request.target.split(/[/?#]/, 2);
    return (byName.get(name) ?? fallback)(request);
  };
}
