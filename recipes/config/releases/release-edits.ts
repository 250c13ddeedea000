// Drafts a release that differs from the stable one in single values.
import { InvalidArgumentError } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../config-error.ts";
import {
  type ConfigTree,
  isTree,
  isWithin,
  type Path,
  pathText,
  problemOf,
  valueAt,
  withValueAt,
} from "../config-tree.ts";
import type { Publisher } from "./publisher.ts";
import { copyValues, type Draft, draftValues, isUnchanged, type SecretOptions } from "./release-draft.ts";
import { isEncrypted } from "./release-secrets.ts";
import type { DraftContext } from "./release-validation.ts";

/** The value `undefined` removes the path. */
export type Edit = readonly [path: string, value: unknown];

export function checkEdits(edits: readonly Edit[]): void {
  if (edits.length === 0) throw new InvalidArgumentError("invalid paths: expected at least one");
  const paths = edits.map(([text]) => text.split("."));
  for (const path of paths) {
    const outer = paths.find((other) => other !== path && isWithin(path, other));
    const problem = problemOf(path) ?? (outer && `it overlaps ${pathText(outer)}`);
    if (problem !== undefined) throw new InvalidArgumentError(`invalid path "${pathText(path)}": ${problem}`);
  }
}

/** @throws {QuorateError} `CONFLICT` if the edits would build on a release whose rollout is unfinished. */
export async function draftEdits(
  publisher: Publisher,
  context: DraftContext,
  edits: readonly Edit[],
  options: SecretOptions,
): Promise<Draft> {
  const draft = await applyEdits(context, edits, options);
  const { rollout } = context.snapshot.current;
  // The new release would inherit values that may still fail, and would prevent their rollback.
  if (rollout !== undefined && !isUnchanged(context.snapshot, draft)) {
    throw publisher.error(
      "CONFLICT",
      "publish",
      `the rollout of version ${rollout.version} is in progress; finish it and retry`,
    );
  }
  return draft;
}

async function applyEdits(context: DraftContext, edits: readonly Edit[], options: SecretOptions): Promise<Draft> {
  let values = context.snapshot.current.stable?.values ?? {};
  const { tree: plain } = await context.keyring.decrypt(values);
  const problems: ConfigIssue[] = [];
  for (const [text, value] of edits) {
    const path = resolve(plain, text.split("."));
    const parents = path.map((_, depth) => path.slice(0, depth));
    // A secret is encrypted as a whole, so a change within it needs its other values. The draft encrypts it again.
    const secret = parents.find((parent) => isEncrypted(valueAt(values, parent)));
    if (secret !== undefined) values = withValueAt(values, secret, valueAt(plain, secret));
    const message = objectionTo(values, path, value === undefined);
    if (message === undefined) values = withValueAt(values, path, value);
    else problems.push({ path: text, message });
  }
  // The copy drops the properties that are `undefined`.
  const draft = await draftValues(context, copyValues(values), options);
  return { ...draft, problems: [...problems, ...draft.problems] };
}

/** Groups `names` into the keys of `value`, because a key may contain dots, as in `{ "db.url": "" }`. */
function resolve(value: unknown, names: Path): Path {
  for (let count = names.length; count > 0; count--) {
    const key = pathText(names.slice(0, count));
    const inner = valueAt(value, [key]);
    if (inner !== undefined) return [key, ...resolve(inner, names.slice(count))];
  }
  return names;
}

/** Returns why the edit would have no effect, or would change more than its path. */
function objectionTo(values: ConfigTree, path: Path, isRemoval: boolean): string | undefined {
  for (const [depth, name] of path.entries()) {
    const [parent, at] = [valueAt(values, path.slice(0, depth)), pathText(path.slice(0, depth))];
    if (isEncrypted(parent)) return `it is part of the secret ${at}, which cannot be decrypted; pass its key`;
    if (Array.isArray(parent)) {
      if (!Object.keys(parent).includes(name)) return `the array ${at} has no such element; set the whole array`;
      // Later elements would move, and a secret is bound to its index.
      if (isRemoval && depth === path.length - 1) return `it is an element of the array ${at}; set the whole array`;
    } else if (parent !== undefined && parent !== null && !isTree(parent))
      return `${at} is not an object; replace it as a whole`;
  }
  return isRemoval && valueAt(values, path) === undefined ? "there is no such value; check the path" : undefined;
}
