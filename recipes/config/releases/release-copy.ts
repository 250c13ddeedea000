// Compares and copies releases between configurations, usually those of one application in two environments. A path that
// is a secret in either configuration is treated as a secret in both.
import { requirePath } from "../../config/check-paths.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import {
  type ConfigTree,
  differenceAt,
  differingPaths,
  findPaths,
  isTree,
  isWithin,
  masked,
  mergeTrees,
  type Path,
  PathPatterns,
  pathText,
  quotesAny,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import type { RevealedSecret } from "./known-secrets.ts";
import { copyValues, type Draft, draftValues, issueOf, type SecretOptions, secretsOf } from "./release-draft.ts";
import { objectionTo } from "./release-edits.ts";
import { encryptedPaths, isEncrypted, type Keyring, unmask } from "./release-secrets.ts";
import type { Snapshot } from "./release-snapshot.ts";
import type { CopyOptions, ReleaseDiff, ReleaseInfo } from "./release-types.ts";
import type { DraftContext } from "./release-validation.ts";

export interface SourceRelease {
  readonly keyring: Keyring;
  readonly info: ReleaseInfo;
  /** See {@link defectOf}. */
  readonly defect: string | undefined;
  /** As stored. */
  readonly values: ConfigTree;
  /** The paths that its configuration masks. */
  readonly secrets: PathPatterns;
  readonly known: readonly RevealedSecret[];
}

/** Returns why a release has not proven itself in its configuration, if it has not. */
export function defectOf(
  { current, reports }: Snapshot,
  { state, version, restores }: ReleaseInfo,
): string | undefined {
  if (state === "rolledBack") return "was rolled back";
  if (restores === 0) return "has no values, because the first release was rolled back";
  if (state !== "released" || current.rollout?.version === version) return "has not finished its rollout";
  const rejecting = reports.find(({ rejected }) => rejected?.version === version);
  return rejecting && `is rejected by ${rejecting.id}`;
}

/** Returns the outermost paths in `trees` that one of `patterns` matches. */
const secretPaths = (trees: readonly ConfigTree[], ...patterns: readonly PathPatterns[]): Path[] =>
  trees.flatMap((tree) => findPaths(tree, (_, path) => patterns.some((secrets) => secrets.has(path))));

export async function compareReleases(
  before: SourceRelease,
  after: SourceRelease,
): Promise<Pick<ReleaseDiff, "differences" | "warnings">> {
  const { tree: left } = await before.keyring.decrypt(before.values);
  const { tree: right } = await after.keyring.decrypt(after.values);
  const hidden = new PathPatterns(secretPaths([left, right], before.secrets, after.secrets));
  // The keys within a secret are part of it. Arrays are compared as a whole, so wrapping a secret in one hides them.
  const wrap = (tree: ConfigTree): ConfigTree =>
    secretPaths([tree], hidden).reduce((wrapped, path) => withValueAt(wrapped, path, [valueAt(tree, path)]), tree);
  const differences = differingPaths(wrap(left), wrap(right)).map((path) => differenceAt(path, left, right, hidden));
  const locked = new Set([...encryptedPaths(left), ...encryptedPaths(right)].map(pathText));
  const message = "the secret cannot be decrypted, so it may be equal; pass the keys of both configurations";
  return { differences, ...(locked.size > 0 && { warnings: [...locked].map((path) => ({ path, message })) }) };
}

export async function draftCopy(
  context: DraftContext,
  source: SourceRelease,
  options: Pick<CopyOptions, "overrides" | "unset" | "copySecrets"> & SecretOptions,
): Promise<Draft> {
  const { copySecrets = [], secrets = [], plainText = [], restoreSecrets } = options;
  const overrides = copyValues(options.overrides ?? {});
  const base = context.snapshot.current.stable?.values ?? {};
  const own = secretsOf(context.snapshot, [base]);
  const { tree, locked, problems: corrupt } = await source.keyring.decrypt(source.values);
  const paths = secretPaths([tree], source.secrets, own);
  const problems: ConfigIssue[] = copySecrets
    .filter((pattern) => !paths.some((path) => new PathPatterns([pattern]).has(path)))
    .map((path) => ({ path, message: "the path to copy matches no whole secret of the source" }));

  const copied = new PathPatterns(copySecrets);
  let values = tree;
  for (const path of paths) {
    if (copied.has(path)) {
      const unreadable = [...locked, ...corrupt].filter((secret) => isWithin(secret.path, path));
      problems.push(...unreadable.map((problem) => ({ ...issueOf(problem), source: "the source" })));
    } else if (isTree(valueAt(overrides, path))) {
      // The override would replace the placeholder, and so drop the other values of the secret.
      problems.push(issueOf({ path, message: "a secret that is kept cannot be overridden in part; use `set`" }));
    } else values = withValueAt(values, path, masked);
  }
  for (const path of (options.unset ?? []).map(requirePath)) {
    const isOverridden = valueAt(overrides, path) !== undefined;
    const message = isOverridden ? "the path to remove is overridden too" : objectionTo(values, path, true);
    if (message === undefined) values = withValueAt(values, path, undefined);
    else problems.push(issueOf({ path, message }));
  }
  values = copyValues(mergeTrees([values, overrides]));

  const hidden = secretPaths([values, base], source.secrets, own);
  // What the source protects is encrypted here too, unless the target has its own rule for the path.
  const allowed = new PathPatterns(plainText);
  const encrypted = new PathPatterns(encryptedPaths(source.values));
  const quoting = findPaths(
    overrides,
    (value) => !isTree(value) && source.known.some(({ texts = [] }) => quotesAny(value, texts)),
  );
  const named = [...secretPaths([values], source.secrets), ...quoting]
    .filter((path) => valueAt(values, path) !== masked && !allowed.has(path) && (encrypted.has(path) || !own.has(path)))
    .map(pathText);
  const kept = unmask(values, new PathPatterns(hidden), base);
  const remedy = "add its path to `copySecrets` (--copy-secrets), or give a value in `overrides` (--overrides)";
  const message = `the target has no secret to keep here, or its array element differs; ${remedy}`;
  problems.push(...kept.problems.map(({ path }) => issueOf({ path, message })));

  const draft = await draftValues(context, kept.tree, { secrets: [...secrets, ...named], plainText, restoreSecrets });
  for (const path of hidden) draft.hidden.add(path);
  const { locked: foreign } = await context.keyring.decrypt(base);
  const hasOtherKey = copySecrets.length > 0 && foreign.length > 0 && foreign.length === encryptedPaths(base).length;
  const objections = [
    ...(source.defect === undefined ? [] : [`version ${source.info.version} of the source ${source.defect}`]),
    ...(hasOtherKey
      ? ["the keys decrypt none of the target's secrets, so its instances may be unable to read the copied ones"]
      : []),
  ].map((cause) => ({ path: "", message: `${cause}; use force to copy it` }));
  // The draft would report the same secrets again, with remedies that do not apply to a copy.
  if (problems.length > 0) return { ...draft, problems, objections };
  return { ...draft, objections: [...objections, ...draft.objections], additions: additionsOf(tree, overrides) };
}

/** Returns the paths of the values in `overrides` that replace nothing in `source`. */
function additionsOf(source: ConfigTree, overrides: ConfigTree): Path[] {
  const replacesValue = (path: Path): boolean => {
    const old = valueAt(source, path);
    return old !== undefined && (!isTree(old) || isEncrypted(old));
  };
  const isLeaf = (value: unknown): boolean => !isTree(value) || Object.keys(value).length === 0;
  return findPaths(overrides, (value, path) => isLeaf(value) || replacesValue(path)).filter(
    (path) => valueAt(source, path) === undefined,
  );
}
