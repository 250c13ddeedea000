// Makes a denied request of a recipe name the line that the application's file lacks. The request's own keys are internal,
// and only those of one step.
//
// A use is named only if it would allow the whole request. It then cannot have been granted, and the process needs it, so
// the advice is right whichever code sent the request.

import { type Access, type Denial, prefixEnd } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { recipeUses, type UseField } from "./required-keys.ts";

/** For each field. A recipe may be created per request, and its first call follows soon. Older ones get the request's keys. */
const maxNames = 100;

type NamesByField = Map<UseField, Set<string>>;

/** Records that `client` uses the recipe that `field` declares as `name`. */
export function noteUse(client: Client, field: UseField, name: string): void {
  const byField = sharedState(client, "recipe uses", (): NamesByField => {
    const created: NamesByField = new Map();
    client.explainDenial = (denied) => explain(client, created, denied);
    return created;
  });
  const names = byField.getOrInsertComputed(field, () => new Set()).add(name);
  if (names.size > maxNames) names.delete(names.values().next().value!);
}

function explain(client: Client, byField: NamesByField, denied: readonly Access[]): Denial | undefined {
  for (const field of Object.keys(recipeUses) as UseField[]) {
    for (const name of byField.get(field) ?? []) {
      const needed = accessesOf(client, field, name);
      if (!denied.every((access) => needed.some((each) => allows(each, access)))) continue;
      const line = `${field}: [${JSON.stringify(name)}]`;
      return { needed, remedy: `add \`${line}\` to the application's file, and run quorate app apply` };
    }
  }
  return undefined;
}

function accessesOf({ namespace, servicePrefix }: Client, field: UseField, name: string): readonly Access[] {
  const { needs, isOfServices } = recipeUses[field];
  const base = namespace + (isOfServices ? servicePrefix : "");
  return needs(name).map((keys): Access => {
    const key = Buffer.from(base + ("key" in keys ? keys.key : keys.prefix));
    return [keys.access, "key" in keys ? { key } : { key, rangeEnd: prefixEnd(key) }];
  });
}

function allows([granted, outer]: Access, [wanted, inner]: Access): boolean {
  const [innerEnd, outerEnd] = [inner, outer].map(({ key, rangeEnd }) =>
    rangeEnd?.length ? rangeEnd : Buffer.concat([key, Buffer.of(0)]),
  ) as [Uint8Array, Uint8Array];
  // The end of an unbounded range is a zero byte, which sorts before its start.
  const isBounded = Buffer.compare(inner.key, innerEnd) < 0;
  const isWithin = isBounded && Buffer.compare(outer.key, inner.key) <= 0 && Buffer.compare(innerEnd, outerEnd) <= 0;
  return isWithin && (granted === "readwrite" || granted === wanted);
}
