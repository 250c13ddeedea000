// Turns a denied command into the line that its application's file lacks. The keys of the denied request are internal to
// a recipe, and are only those of its first step.
import { recipeUses } from "../../../recipes/for-tools.ts";
import { type KindName, kinds } from "../app/uses.ts";

/** What a command does with the recipe that its first argument names. */
export interface RecipeUse {
  /** The fields of an application's file that can declare the recipe. */
  readonly declaredIn: readonly KindName[];
  readonly isReadOnly?: true;
}

/** Quotes a name unless YAML reads it as the same string. */
const toYaml = (name: string): string =>
  /^[a-z][\w./-]*$/i.test(name) && !/^(true|false|null)$/i.test(name) ? name : JSON.stringify(name);

function linesOf(kind: KindName, name: string | undefined): readonly string[] {
  const declared = kinds[kind].takesPatterns ? `${name ?? ""}*` : name;
  return declared === undefined ? [] : [`${kind}: [${toYaml(declared)}]`];
}

const allowsWriting = (kind: KindName): boolean =>
  recipeUses[kind].needs("name").some(({ access }) => access !== "read");

/** Returns `undefined` if the command does not act on one recipe. */
export function permissionAdvice(use: RecipeUse | undefined, [name]: readonly string[]): string | undefined {
  if (use === undefined) return undefined;
  const declared = use.declaredIn.flatMap((kind) => linesOf(kind, name));
  if (declared.length === 0) return undefined;
  const which = declared.length === 1 ? "this line" : "one of these lines";
  const effect =
    use.isReadOnly && use.declaredIn.some(allowsWriting)
      ? "\nIt also allows writing. To only look, use the credentials of an administrator."
      : "";
  const edit = `Add ${which} to the application's entry in its file, or extend the list that is there:`;
  return `${[edit, ...declared].join("\n  ")}\nThen run quorate app apply -f FILE as an administrator.${effect}`;
}
