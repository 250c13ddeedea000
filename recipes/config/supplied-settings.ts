// The rule for all sources: a setting that was supplied is used, or is an error. The sources only describe what they have
// found, because they do not know the schema. Here, after a validation, it is decided what counts:
//
// - A variable that the schema reads must have exactly one meaning. Other variables belong to other programs.
// - A variable whose name differs from a setting only in its separators was meant for that setting.
// - A required source needs a setting that the schema reads.
// - Any other name that the schema does not read is a warning, because it may be meant for another version of the program.
import type { BoundState } from "./config-binder.ts";
import type { ConfigIssue } from "./config-error.ts";
import type { SourceImplementation } from "./config-sources.ts";
import { isTree, type Path, pathText } from "./config-tree.ts";
import { isServiceLink, spellingOf, type Variable } from "./config-variables.ts";
import type { SchemaNode } from "./schema-node.ts";

/** The number of issues of each kind that are listed for one source. */
const maxIssues = 20;

export interface Judgment {
  readonly errors: readonly ConfigIssue[];
  readonly warnings: readonly ConfigIssue[];
}

/**
 * Judges what `source` has supplied.
 *
 * @param later The states of the sources that override it.
 * @param output The schema's output; `undefined` if the validation has failed.
 */
export function judgeSource(
  source: SourceImplementation,
  state: BoundState,
  later: readonly BoundState[],
  output: unknown,
): Judgment {
  const issueOf = (node: SchemaNode, variable: Variable, message: string): ConfigIssue => ({
    path: pathText(node.path),
    message,
    source: `${source.name} variable ${variable.name}`,
  });
  const errors = state.defects
    .filter(({ node }) => !node.isIgnored(output))
    .slice(0, maxIssues)
    .map(({ node, message }) => ({ path: pathText(node.path), message, source: originOf(source, state, node) }));
  const warnings: ConfigIssue[] = [];
  const reported = new Set<Variable | undefined>();
  for (const { variable, node } of state.named) {
    const meant = variable.isInjected ? [] : node.respellings();
    if (meant.length === 0 || reported.size === maxIssues) continue;
    // The variable may then be there for another program.
    if (meant.some((setting) => [state, ...later].some(({ variables }) => variables.has(setting)))) continue;
    reported.add(variable);
    // A preprocessor may read any name without that being visible.
    const isCertain = isOwn(variable) && !node.lineage.some(({ shape }) => shape.preprocessor);
    (isCertain ? errors : warnings).push(issueOf(meant[0]!, variable, describeInexactName(variable, meant)));
  }
  return { errors, warnings: [...warnings, ...unreadNames(source, state, output, reported)] };
}

/** Without a prefix, most variables of the environment belong to other programs. */
const isOwn = ({ prefix, isFromFile }: Variable): boolean => prefix !== "" || isFromFile;

function describeInexactName(variable: Variable, meant: readonly SchemaNode[]): string {
  const spellings = meant.map(({ path }) => spellingOf(variable, path)).join(" or ");
  const choices = meant.length === 1 ? '`inexactNames: "accept"` or `"ignore"`' : '`inexactNames: "ignore"`';
  return `the name differs from the setting in its separators; rename it to ${spellings}, or pass ${choices}`;
}

/** Whether `value`, which a source has at `node`, holds a setting that the schema reads. An empty section is none. */
export const hasReadSetting = (node: SchemaNode, value: unknown, output: unknown): boolean =>
  isTree(value)
    ? Object.keys(value).some(
        (name) => !node.ignores(name, output) && hasReadSetting(node.child(name), value[name], output),
      )
    : value !== undefined;

/** Names the source of the value at `node`, and its variable if it has one. */
export function originOf({ name }: SourceImplementation, { variables }: BoundState, node: SchemaNode): string {
  const variable = node.lineage
    .slice(1)
    .map((ancestor) => variables.get(ancestor))
    .findLast(Boolean);
  if (variable === undefined) return name;
  const remedy = isServiceLink(variable.text) ? "; if Kubernetes sets it, use enableServiceLinks: false" : "";
  return `${name} variable ${variable.name}${remedy}`;
}

function unreadNames(
  source: SourceImplementation,
  state: BoundState,
  output: unknown,
  reported: ReadonlySet<Variable | undefined>,
): ConfigIssue[] {
  const unread = state.undeclared.filter(([node, name]) => {
    const variable = state.variables.get(node.child(name));
    const isForeign = variable !== undefined && !isOwn(variable) && node.depth === 0;
    return !isForeign && !variable?.isReferenced && !reported.has(variable) && node.ignores(name, output);
  });
  return unread.slice(0, maxIssues).map(([parent, name]) => {
    const [node, nearest] = [parent.child(name), parent.nearest(name)];
    const meant = nearest && suggest(source, state.variables.get(node), nearest);
    const message = `the schema does not read this setting; ${meant ? `did you mean ${meant}?` : "remove or declare it"}`;
    return { path: pathText(node.path), message, source: originOf(source, state, node) };
  });
}

function suggest(source: SourceImplementation, variable: Variable | undefined, path: Path): string {
  if (variable !== undefined) return spellingOf(variable, path);
  return source.kind === "live" && typeof source.location?.range === "object" ? path.join("/") : pathText(path);
}
