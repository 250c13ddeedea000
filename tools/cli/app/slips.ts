// Finds names that are valid, but are probably not what their author meant. They are only reported, and applied as written.
import type { Scope } from "./permissions.ts";
import { type Declaration, kindNames, kinds } from "./uses.ts";

const characterSlips: readonly (readonly [pattern: RegExp, cause: string])[] = [
  [/[,;，、；]/u, "has a separator, but counts as one name"],
  [/\S\s+\S/u, "has a space, but counts as one name; check for a missing comma"],
  [/[\s\p{Cf}]/u, "has an invisible character, which is part of the name"],
  [/["'`‘’“”„]/u, "has a quotation mark, which is part of the name"],
];

const characterSlipOf = (name: string): string | undefined =>
  characterSlips.find(([pattern]) => pattern.test(name))?.[1];

function prefixSlipOf(name: string, prefix: string, what: string): string | undefined {
  return prefix !== "" && name.startsWith(prefix)
    ? `starts with the ${what} ${prefix}, which is added again`
    : undefined;
}

function applicationSlipOf(name: string): string | undefined {
  return name.startsWith("x-") ? "is created too; keep anchors at the top level of the file" : undefined;
}

/** Returns a sentence for each likely slip in the declaration of the application `name`. */
export function slipsOf({ namespace, servicePrefix }: Scope, name: string, uses: Declaration): string[] {
  const slips: string[] = [];
  const report = (subject: string, cause: string | undefined): void => {
    if (cause !== undefined) slips.push(`${subject} ${cause}`);
  };
  const slipOf = (text: string): string | undefined =>
    characterSlipOf(text) ?? prefixSlipOf(text, namespace, "namespace");
  report(`the application ${JSON.stringify(name)}`, slipOf(name) ?? applicationSlipOf(name));
  for (const kind of kindNames) {
    const added = kinds[kind].family === "service" ? servicePrefix : "";
    for (const each of uses[kind] ?? [])
      report(
        `${JSON.stringify(each)} in ${kind} of ${name}`,
        slipOf(each) ?? prefixSlipOf(each, added, "service prefix"),
      );
  }
  for (const range of uses.ranges ?? []) {
    const start = "key" in range ? range.key : "prefix" in range ? range.prefix : range.from;
    const wildcard = start.endsWith("*") ? "ends with *, which is not a wildcard here" : undefined;
    const repeated = range.absolute ? undefined : prefixSlipOf(start, namespace, "namespace");
    report(`${JSON.stringify(start)} in ranges of ${name}`, wildcard ?? repeated);
  }
  return slips;
}
