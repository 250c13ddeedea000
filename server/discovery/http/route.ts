// What can be asked for, by path.

import type { Question } from "./request.ts";
import { type Answer, Refusal } from "./response.ts";

export interface Route {
  /** Where it ends with a slash, a name follows. */
  readonly path: string;
  /** `name` is empty where none belongs to the path. */
  readonly answer: (question: Question, name: string) => Answer | Promise<Answer>;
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

/** Names of services may have slashes, which some clients escape and others do not. */
function decodedName(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch {
    throw new Refusal(400, "the path has a % that begins no character: write %25 for the sign itself");
  }
}
