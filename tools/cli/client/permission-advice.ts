// Turns a denied command into the line that its application's file lacks. The keys of the denied request are internal to
// a recipe, and are only those of its first step.
import type { KindName } from "../app/uses.ts";

/** The commands whose first argument names a recipe, and the fields that can declare it. The first match counts. */
const fields: readonly (readonly [RegExp, ...KindName[]])[] = [
  [/^(queue (?!list)|explain queue)/, "queues"],
  [/^job (?!list)/, "schedules", "singletons"],
  [/^(explain )?lock$/, "locks"],
  [/^(elect|explain election)$/, "elections"],
  [/^topic /, "topics"],
  [/^explain shards$/, "calls-shards"],
  [/^(service show|explain service)$/, "calls"],
  [/^service (?!list)/, "registers"],
  [/^config (render|exec)$/, "config"],
  [/^config (?!list|copy|keygen)/, "config-releases"],
];

/** Quotes a name unless YAML reads it as the same string. */
const toYaml = (name: string): string =>
  /^[a-z][\w./-]*$/i.test(name) && !/^(true|false|null)$/i.test(name) ? name : JSON.stringify(name);

/** Returns `undefined` if the command does not act on one recipe. */
export function permissionAdvice(command: string, [name]: readonly string[]): string | undefined {
  const [, ...kinds] = fields.find(([pattern]) => pattern.test(command)) ?? [];
  const declared = name === undefined ? [] : kinds.map((kind) => `${kind}: [${toYaml(name)}]`);
  if (command === "service list") declared.push(`catalog: [${JSON.stringify(`${name ?? ""}*`)}]`);
  if (declared.length === 0) return undefined;
  const which = declared.length === 1 ? "this line" : "one of these lines";
  return [`Add ${which} to the application's entry in its file, and run quorate app apply:`, ...declared].join("\n  ");
}
