// All that a member answers over plain HTTP, as one handler: rooms by the first part of the path, pages for the rest.
import type { HttpHandler } from "../../transport/http/http-handler.ts";

/** What answers below `/<name>/`. */
export interface Rooms {
  readonly [name: string]: HttpHandler;
}

export function createSite(rooms: Rooms, pages: HttpHandler): HttpHandler {
  const byName = new Map(Object.entries(rooms));
  return (request) => {
    const [, name = ""] = request.target.split(/[/?#]/, 2);
    return (byName.get(name) ?? pages)(request);
  };
}
