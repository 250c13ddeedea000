// Suggests similar names for a name that does not exist.

import { editDistance } from "../../../lib/text/edit-distance.ts";
import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { type Guess, guessFromKey, type Known, listKeyLeases, resolveKind } from "../../../recipes/for-tools.ts";
import { ignoreDenial } from "../../../sdk/for-recipes.ts";
import type { KeyRange } from "../../../sdk/index.ts";
import { type Finding, finding } from "../finding.ts";
import type { ExplainContext, Kind } from "./explanation.ts";

/** Maximum number of keys scanned in each range when searching for similar names. */
const maxKeys = 2000;
const maxNear = 3;

/** Suggests similar names: the same name with another kind, a misspelling, or a parent or child path. */
export async function findNear({ client, name, signal }: ExplainContext, kind: Kind): Promise<readonly Finding[]> {
  const found = new Map<string, { readonly guess: Guess; readonly distance: number }>();
  const root = kind === "service" ? client.servicePrefix : "";
  for (const range of rangesNear(root + name)) {
    // Do not suggest keys that the user cannot read.
    const page = await listKeyLeases(client, range, { limit: maxKeys, signal }).catch(ignoreDenial);
    for (const info of page?.keys ?? []) {
      const candidate = guessFromKey(info);
      const distance = distanceOf(candidate.name, root + name) ?? distanceOf(candidate.name, name);
      const id = `${candidate.kind} ${candidate.name}`;
      if (distance !== undefined && !found.has(id)) found.set(id, { guess: candidate, distance });
    }
    if (found.size > 0) break;
  }
  const nearest = [...found.values()].sort((a, b) => a.distance - b.distance).slice(0, 2 * maxNear);
  const known = new Map<string, Known>();
  for (const candidate of nearest) {
    const one = await resolveKind(client, candidate.guess, signal);
    if (one.kind !== kind || one.name !== name) known.set(`${one.kind} ${one.name}`, one);
  }
  if (known.size === 0) return [finding("note", "near.nothing", {}, 'quorate get "" --prefix --keys-only --limit=20')];
  return [...known.values()].slice(0, maxNear).map(near);
}

const near = (known: Known): Finding => finding("note", `near.${known.kind}`, { name: known.name }, commandFor(known));

/** Returns the command that describes an object. */
export const commandFor = ({ kind, name }: Known): string =>
  `quorate ${kind === "key" ? "history" : `explain ${kind}`} ${shellQuotePositional(name)}`;

/** Returns the ranges to search, from the narrowest prefix to the whole keyspace. */
function rangesNear(name: string): readonly KeyRange[] {
  const prefixes = [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index + 1)).reverse();
  return [{ prefix: name }, { prefix: `__${name}` }, ...prefixes.map((prefix) => ({ prefix })), { prefix: "" }];
}

/** Returns 0 for equal names, and `undefined` for names that are too different to be confused. */
function distanceOf(candidate: string, name: string): number | undefined {
  const [a, b] = [candidate.toLowerCase(), name.toLowerCase()];
  if (a === b) return candidate === name ? 0 : 1;
  if (a.endsWith(`/${b}`) || a.startsWith(`${b}/`) || b.endsWith(`/${a}`)) return 1;
  const most = Math.max(1, Math.floor(b.length / 4));
  if (Math.abs(a.length - b.length) > most) return undefined;
  const edits = editDistance(a, b);
  return edits <= most ? edits : undefined;
}
