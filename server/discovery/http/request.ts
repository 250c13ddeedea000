// A request, taken apart.
import { Refusal } from "./response.ts";

/** Longer ones come from nobody who means it. */
const targetCharactersMax = 8192;

export interface Question {
  readonly query: URLSearchParams;
  /** Where the asker found us, if it said so. */
  readonly host: string | undefined;
  /** Aborted when the asker has gone. */
  readonly signal: AbortSignal;
}

/** The path stays as it was written: only behind an endpoint's own part may it have a name. */
export function parseTarget(target: string): { readonly path: string; readonly query: URLSearchParams } {
  if (target.length > targetCharactersMax) {
    throw new Refusal(414, `the address is too long: at most ${targetCharactersMax} characters`);
  }
  const end = target.indexOf("?");
  return end < 0
    ? { path: target, query: new URLSearchParams() }
    : { path: target.slice(0, end), query: new URLSearchParams(target.slice(end)) };
}
