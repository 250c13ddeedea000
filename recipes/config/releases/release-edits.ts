// Drafts a release that differs from the stable one in single values.

import { InvalidArgumentError } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import {
  type ConfigTree,
  isTree,
  isWithin,
  type Path,
  pathText,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import { depthProblem, maxDocumentDepth } from "../../config/document-limits.ts";
import type { Publisher } from "./publisher.ts";
import { copyValues, type Draft, draftValues, isUnchanged, type SecretOptions } from "./release-draft.ts";
import { isEncrypted } from "./release-secrets.ts";
import type { Snapshot } from "./release-snapshot.ts";
import { listIds } from "./release-status.ts";
import type { DraftContext } from "./release-validation.ts";

/** The value `undefined` removes the path. */
export type Edit = readonly [path: Path, value: unknown];

/** Returns the edit that sets `path` to a copy of `value`. */
export function assignment(path: Path, value: unknown): Edit {
  if (path.length > maxDocumentDepth) throw new InvalidArgumentError(`invalid path: ${depthProblem}`);
  const copy = valueAt(copyValues(withValueAt({}, path, value)), path);
  // The copy drops `undefined`, which would otherwise remove the value.
  if (copy === undefined) throw new InvalidArgumentError(`invalid value at ${pathText(path)}: expected a JSON value`);
  return [path, copy];
}

export function checkEdits(edits: readonly Edit[]): void {
  if (edits.length === 0) throw new InvalidArgumentError("invalid paths: expected at least one");
  const paths = edits.map(([path]) => path);
  for (const path of paths) {
    const outer = paths.find((other) => other !== path && isWithin(path, other));
    if (outer !== undefined)
      throw new InvalidArgumentError(`invalid path ${pathText(path)}: it overlaps ${pathText(outer)}`);
  }
}

/**
 * @throws {QuorateError} `CONFLICT` if the edits would build on a release whose rollout is unfinished.
 *   `FAILED_PRECONDITION` if there are no values to edit, and instances keep earlier ones.
 */
export async function draftEdits(
  publisher: Publisher,
  context: DraftContext,
  edits: readonly Edit[],
  options: SecretOptions,
): Promise<Draft> {
  throwIfEmptyIsRejected(publisher, context.snapshot);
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

/** The release would have only the edited values, so the instances would take defaults for all others that they keep. */
function throwIfEmptyIsRejected(publisher: Publisher, { current, revision, reports }: Snapshot): void {
  if (Object.keys(current.stable?.values ?? {}).length > 0) return;
  // Directly after a deletion, a report may still be the one from before it.
  const ids = reports
    .filter(({ rejected, version }) => version > 0 && (rejected || revision === 0n))
    .map(({ id }) => id);
  if (ids.length === 0) return;
  const cause = `it has no values, and earlier ones are still in use by ${listIds(ids)}`;
  throw publisher.error("FAILED_PRECONDITION", "publish", `${cause}; publish all values instead of single ones`);
}

async function applyEdits(context: DraftContext, edits: readonly Edit[], options: SecretOptions): Promise<Draft> {
  let values = context.snapshot.current.stable?.values ?? {};
  const { tree: plain } = await context.keyring.decrypt(values);
  const problems: ConfigIssue[] = [];
  for (const [path, value] of edits) {
    const parents = path.map((_, depth) => path.slice(0, depth));
    // A secret is encrypted as a whole, so a change within it needs its other values. The draft encrypts it again.
    const secret = parents.find((parent) => isEncrypted(valueAt(values, parent)));
    if (secret !== undefined) values = withValueAt(values, secret, valueAt(plain, secret));
    const message = objectionTo(values, path, value === undefined);
    if (message === undefined) values = withValueAt(values, path, value);
    else problems.push({ path: pathText(path), message });
  }
  // The copy drops the properties that are `undefined`.
  const draft = await draftValues(context, copyValues(values), options);
  return { ...draft, problems: [...problems, ...draft.problems] };
}

/**
 * Returns the path that was probably meant, if `path` has no value and its dots may be part of a key: the key exists, or
 * an object would be created next to a key with dots. A shell removes quotes, so they are easily lost.
 */
export function findQuotedPath(values: ConfigTree, path: Path): Path | undefined {
  if (valueAt(values, path) !== undefined) return undefined;
  for (let start = 0; start < path.length - 1; start++) {
    const parent = valueAt(values, path.slice(0, start));
    if (!isTree(parent) || isEncrypted(parent)) continue;
    const joinedTo = (end: number): Path => [
      ...path.slice(0, start),
      path.slice(start, end).join("."),
      ...path.slice(end),
    ];
    for (let end = path.length; end > start + 1; end--) {
      if (Object.hasOwn(parent, joinedTo(end)[start]!)) return joinedTo(end);
    }
    const hasDottedKey = Object.keys(parent).some((key) => key.includes("."));
    if (hasDottedKey && !Object.hasOwn(parent, path[start]!)) return joinedTo(path.length);
  }
  return undefined;
}

/** Returns why the edit would have no effect, or would change more than its path. */
export function objectionTo(values: ConfigTree, path: Path, isRemoval: boolean): string | undefined {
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
  const quoted = findQuotedPath(values, path);
  if (quoted !== undefined) {
    const remedy = `for a key with dots, write '${pathText(quoted)}'`;
    if (isRemoval) return `there is no such value; ${remedy}`;
    return `the path is ambiguous next to keys with dots; ${remedy}, and for nested objects, set the outermost new one to JSON`;
  }
  return isRemoval && valueAt(values, path) === undefined ? "there is no such value; check the path" : undefined;
}
