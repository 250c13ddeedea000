// All that a member answers over plain HTTP, as one handler: rooms by the first part of the path, pages for the rest.
import type { HttpHandler } from "../../transport/http/http-handler.ts";

/** What answers below `/<name>/`. */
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
