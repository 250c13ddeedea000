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

const readingKinds: readonly KindName[] = ["calls", "calls-shards", "config"];
const readingCommand = /^explain | (get|show|items|history|status|diff|export|validate)$/;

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
  // Every kind but these lets the application write, which the user of a command that only reads would not expect.
  const effect =
    kinds.some((kind) => !readingKinds.includes(kind)) && readingCommand.test(command)
      ? "\nIt also allows writing. To only look, use the credentials of an administrator."
      : "";
  const edit = `Add ${which} to the application's entry in its file, or extend the list that is there:`;
  return `${[edit, ...declared].join("\n  ")}\nThen run quorate app apply -f FILE as an administrator.${effect}`;
}
