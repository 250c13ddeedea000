// Turns a publisher's values into the values of a release: encrypted, validated, and compared with another release.

import { isDeepStrictEqual } from "node:util";
import { InvalidArgumentError } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import type { ConfigDifference } from "../../config/config-options.ts";
import { patternAsPath } from "../../config/config-path.ts";
import { hasValue, type SourceProblem } from "../../config/config-sources.ts";
import {
  type ConfigTree,
  describeExcess,
  differenceAt,
  differingPaths,
  findPaths,
  isReserved,
  isTree,
  masked,
  mergeTrees,
  type Path,
  PathPatterns,
  pathText,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import {
  findMoved,
  forget,
  type MovedSecret,
  patternsOf,
  type RevealedSecret,
  remember,
  reveal,
  trim,
} from "./known-secrets.ts";
import { findStaleSecrets } from "./old-secrets.ts";
import { type EarlierRelease, earlierOf, type SecretRecord } from "./release-layout.ts";
import { encryptedPaths, isEncrypted, unmask } from "./release-secrets.ts";
import { type DraftSnapshot, type Snapshot, schemasInUse } from "./release-snapshot.ts";
import type { PublishOptions } from "./release-types.ts";
import { type DraftContext, missingKeys, type Validation, validateValues } from "./release-validation.ts";

/**
 * The limit of a release, of the earlier releases together, and of the secret record. A transaction holds up to five
 * times this size, and etcd limits a request to 1.5 MiB.
 */
const maxReleaseBytes = 256 * 1024;
const maxEarlierReleases = 5;
const maxSecretPatterns = 100;

export interface Draft {
  /** The values to store. */
  readonly values: ConfigTree;
  /** The same, with as many secrets as possible in plain text. */
  readonly plain: ConfigTree;
  /** Why they cannot be stored, even by force. */
  readonly problems: readonly ConfigIssue[];
  /** Objections that need no schema. */
  readonly objections: readonly ConfigIssue[];
  /** The record to store with them, and its secrets. */
  readonly record: SecretRecord;
  readonly secrets: readonly RevealedSecret[];
  /** The paths that messages and diffs must mask. */
  readonly hidden: PathPatterns;
  /** The paths that the overrides of a copy add to its source. Each may be the misspelling of one to replace. */
  readonly additions?: readonly Path[];
}

/** Drafts a release from the snapshot that its transaction compares. It runs again after a lost race. */
export type Drafter = (context: DraftContext) => Promise<Draft>;

export type SecretOptions = Pick<PublishOptions, "secrets" | "plainText" | "restoreSecrets">;

export const issueOf = ({ path, message }: SourceProblem): ConfigIssue => ({ path: pathText(path), message });

/** Returns a copy of `values`, and rejects anything that JSON would change. */
export function copyValues(values: ConfigTree): ConfigTree {
  if (!isTree(values)) throw new InvalidArgumentError("invalid values: expected a plain object");
  const excess = describeExcess(values);
  if (excess !== undefined) throw new InvalidArgumentError(`invalid values: ${excess}`);
  const [reserved] = findPaths(values, (_, path) => isReserved(path.at(-1)!));
  if (reserved !== undefined) {
    throw new InvalidArgumentError(`invalid value at ${pathText(reserved)}: the name is reserved; rename the key`);
  }
  const copy = mergeTrees([values]);
  const isJson = (value: unknown): boolean =>
    value === null ||
    isTree(value) ||
    Array.isArray(value) ||
    Number.isFinite(value) ||
    /^(string|boolean)$/.test(typeof value);
  const [path] = findPaths(copy, (value) => !isJson(value));
  if (path !== undefined) throw new InvalidArgumentError(`invalid value at ${pathText(path)}: expected a JSON value`);
  return JSON.parse(JSON.stringify(copy)) as ConfigTree;
}

/** Returns the paths to mask: those that are or were encrypted, and those that an application or `extra` declares. */
export function secretsOf(
  { secrets, schemas }: DraftSnapshot,
  trees: readonly ConfigTree[],
  extra: readonly string[] = [],
): PathPatterns {
  const declared = [...schemas.values()].flatMap(({ value }) => value?.secrets ?? []);
  return new PathPatterns([...trees.flatMap(encryptedPaths), ...declared, ...patternsOf(secrets), ...extra]);
}

/** Returns whether `pattern` matches a value, or may match part of an encrypted one. */
function isUsed(pattern: string, values: ConfigTree): boolean {
  const patterns = new PathPatterns([pattern]);
  if (encryptedPaths(values).some((path) => patterns.touches(path))) return true;
  return findPaths(values, (_, path) => patterns.has(path)).length > 0;
}

const requirementsOf = (snapshot: DraftSnapshot) =>
  [...schemasInUse(snapshot).keys()].flatMap((hash) => snapshot.schemas.get(hash)?.value ?? []);

/** Drafts new values on top of the stable release. */
export async function draftValues(context: DraftContext, values: ConfigTree, options: SecretOptions): Promise<Draft> {
  const { secrets = [], plainText = [] } = options;
  const { snapshot } = context;
  const base = snapshot.current.stable?.values ?? {};
  const hidden = secretsOf(snapshot, [values], secrets);
  const unmasked = unmask(values, hidden, base);
  // An application without keys could not read an encrypted value, so its secrets are only masked.
  const declared = requirementsOf(snapshot).flatMap(({ keyIds, secrets: paths }) => (keyIds.length > 0 ? paths : []));
  const draft = await draftOf(context, unmasked.tree, options, declared, hidden);

  // A mistyped path would leave its secret in plain text.
  const unused = secrets.filter((path) => !isUsed(path, unmasked.tree));
  const exposed = findExposed(snapshot, draft, [...plainText, ...secrets, ...declared]);
  for (const { path } of exposed) hidden.add(path);
  const stale = await findStaleSecrets(context, draft.plain, hidden, options.restoreSecrets ?? []);
  return {
    ...draft,
    problems: [
      ...unmasked.problems.map(issueOf),
      ...unused.map((path) => ({ path, message: "the secret path matches no value" })),
      ...draft.problems,
      ...exposed.map(exposureIssue),
      ...stale.map(issueOf),
      ...recordSizeIssues(draft.record),
    ],
    objections: unknownPlaceholderIssues(values, base, hidden),
  };
}

/** Finds the plain-text values of `draft` that may be secrets, except at the paths that the publisher has `decided`. */
function findExposed({ current }: Snapshot, draft: Draft, decided: readonly string[]): readonly MovedSecret[] {
  const { stable } = current;
  // After a rollback, the secrets of the withdrawn releases count as recent too: the next release often repeats them.
  const sinceVersion = stable?.restores ?? stable?.version ?? 0;
  const allowed = new PathPatterns([...decided, ...patternsOf(draft.record)]);
  return findMoved(draft.values, stable?.values ?? {}, draft.secrets, sinceVersion).filter(
    ({ path }) => !allowed.has(path),
  );
}

function exposureIssue({ path, from }: MovedSecret): ConfigIssue {
  const remedy = `add its path to \`secrets\` (--secret), or ${plainTextRemedy}`;
  return issueOf({ path, message: `the value may be, or contain, the secret ${pathText(from)}; ${remedy}` });
}

function recordSizeIssues(record: SecretRecord): ConfigIssue[] {
  const size = Buffer.byteLength(JSON.stringify(trim(record)));
  if (size <= maxReleaseBytes) return [];
  const cause = `the known secrets have ${size} bytes, but the limit is ${maxReleaseBytes}`;
  return [{ path: "", message: `${cause}; remove unused paths with \`plainText\`` }];
}

/**
 * The placeholder stands for the secret that is stored at its path. At any other path, for example after a rename, the
 * placeholder text itself would be published.
 */
function unknownPlaceholderIssues(values: ConfigTree, base: ConfigTree, secrets: PathPatterns): ConfigIssue[] {
  const isUnknown = (value: unknown, path: Path): boolean =>
    value === masked && !secrets.has(path) && valueAt(base, path) !== masked;
  const message = `"${masked}" does not identify a stored secret; give the value, or use force to publish this text`;
  return findPaths(values, isUnknown).map((path) => issueOf({ path, message }));
}

const plainTextRemedy = "to `plainText` (--plain-text) to store it unencrypted";

/**
 * Drafts the values of an existing release. What has become a secret since is encrypted, and its other secrets move to
 * the first key if they can be decrypted.
 */
export async function draftStored(context: DraftContext, values: ConfigTree, options: SecretOptions): Promise<Draft> {
  const { keyring, snapshot } = context;
  const base = snapshot.current.stable?.values ?? {};
  const moved = findMoved(values, base, await reveal(keyring, snapshot.secrets)).map(({ path }) => path);
  const hidden = secretsOf(snapshot, [values]);
  for (const path of moved) hidden.add(path);
  return draftOf(context, values, options, moved, hidden);
}

/**
 * Drafts the values that were stable before a failed rollout. The only `problems` are those of a value that has become a
 * secret since and cannot be encrypted. `unreadable` lists such paths that are encrypted with a key that an instance lacks.
 */
export async function draftUndo(
  context: DraftContext,
  values: ConfigTree,
): Promise<{ readonly draft: Draft; readonly unreadable: readonly string[] }> {
  const draft = await draftStored(context, values, {});
  // Keep the old ciphertext instead of encrypting again: the instances may have rejected the release because they lack
  // the new key.
  const old = encryptedPaths(values);
  const restored = old
    .filter((path) => isEncrypted(valueAt(draft.values, path)))
    .reduce((tree, path) => withValueAt(tree, path, valueAt(values, path)), draft.values);
  const oldPaths = new Set(old.map(pathText));
  const isNew = ({ path }: ConfigIssue): boolean => !oldPaths.has(path);
  const unreadable = missingKeys(context.snapshot, restored).filter(isNew);
  return {
    draft: { ...draft, values: restored, problems: draft.problems.filter(isNew) },
    unreadable: [...new Set(unreadable.map(({ path }) => path))],
  };
}

async function draftOf(
  { keyring, snapshot }: DraftContext,
  values: ConfigTree,
  { secrets = [], plainText = [] }: SecretOptions,
  extra: readonly (string | Path)[],
  hidden: PathPatterns,
): Promise<Draft> {
  const base = snapshot.current.stable?.values ?? {};
  const allowed = new PathPatterns(plainText);
  const known = new PathPatterns([...patternsOf(snapshot.secrets), ...extra]);
  const named = new PathPatterns(secrets);
  const isSecret = (path: Path): boolean => named.has(path) || (known.has(path) && !allowed.has(path));
  const { stored, tree, problems: found } = await keyring.encrypt(values, isSecret, base);
  const problems = found.map(({ path, message }) => {
    const isKnown = !named.has(path) && !isEncrypted(valueAt(values, path));
    return issueOf({ path, message: isKnown ? `${message}, or add the path ${plainTextRemedy}` : message });
  });
  for (const path of plainText) {
    const pattern = new PathPatterns([path]);
    if (encryptedPaths(stored).some((at) => pattern.touches(at))) {
      const message = "the path stays encrypted; give the value of the whole secret, and do not name it in `secrets`";
      problems.push({ path, message });
    } else if (!isUsed(path, values) && !known.touches(patternAsPath(path))) {
      problems.push({ path, message: "the plain-text path matches no value and no known secret" });
    }
  }
  const size = Buffer.byteLength(JSON.stringify(stored));
  if (size > maxReleaseBytes) {
    problems.push({ path: "", message: `the release has ${size} bytes, but the limit is ${maxReleaseBytes}` });
  }
  const secretPatterns = secrets.filter((pattern) => pattern.includes("*"));
  const record = remember(forget(snapshot.secrets, allowed), {
    version: snapshot.latest + 1,
    values: stored,
    secretPatterns,
  });
  const revealed = await reveal(keyring, record);
  return { values: stored, plain: tree, problems, objections: [], record, secrets: revealed, hidden };
}

export async function validateDraft(context: DraftContext, draft: Draft): Promise<Validation> {
  const { objections, warnings } = await validateValues(
    context,
    draft.values,
    draft.plain,
    draft.hidden,
    draft.additions,
  );
  return { objections: [...draft.objections, ...emptinessIssues(draft.values), ...objections], warnings };
}

function emptinessIssues(values: ConfigTree): ConfigIssue[] {
  if (hasValue(values)) return [];
  const message = "the release has no settings, which instances reject unless their source has `required: false`";
  return [{ path: "", message: `${message}; keep a setting, or use force` }];
}

/** Returns the fields of the release that `draft` becomes. */
export function contentOf({ values, record }: Draft): { values: ConfigTree; secretPatterns: readonly string[] } {
  const absent = record.secrets.filter(({ path }) => !isEncrypted(valueAt(values, path)));
  const patterns = new Set([...record.patterns, ...absent.map(({ path }) => pathText(path))]);
  return { values, secretPatterns: [...patterns].slice(0, maxSecretPatterns) };
}

/** Returns whether `draft` has the values of the stable release, and the same paths are secret. */
export function isUnchanged({ current, secrets }: DraftSnapshot, { values, record }: Draft): boolean {
  const idsOf = (of: SecretRecord): Set<string> => new Set(patternsOf(of).map((pattern) => JSON.stringify(pattern)));
  return isDeepStrictEqual(values, current.stable?.values) && isDeepStrictEqual(idsOf(record), idsOf(secrets));
}

/** Selects the releases, up to the version `previous`, that an instance can start from if it rejects `draft`. */
export function selectEarlier({ current, reports }: Snapshot, draft: Draft, previous: number): EarlierRelease[] {
  const known = new PathPatterns(patternsOf(draft.record));
  // Applications can read `current`, so it must not keep a plain-text copy of what has become a secret.
  const isExposing = (values: ConfigTree): boolean =>
    findMoved(values, draft.values, draft.secrets).length > 0 ||
    findPaths(values, (value, path) => isEncrypted(value) || known.has(path)).some(
      (path) => !isEncrypted(valueAt(values, path)),
    );
  // After several releases that instances have rejected, the one that they still run matters most.
  const running = new Set(reports.map(({ version }) => version));
  const candidates = [...(current.stable === undefined ? [] : [current.stable]), ...earlierOf(current)]
    .filter(({ version, values }) => version <= previous && !isExposing(values))
    .sort((a, b) => Number(running.has(b.version)) - Number(running.has(a.version)))
    .slice(0, maxEarlierReleases);
  const selected: EarlierRelease[] = [];
  let bytes = 0;
  for (const release of candidates) {
    bytes += Buffer.byteLength(JSON.stringify(release.values));
    if (bytes > maxReleaseBytes) break;
    selected.push(release);
  }
  return selected
    .sort((a, b) => b.version - a.version)
    .map((release) => ({ version: release.version, previous: release.previous, values: release.values }));
}

/** Compares stored values. A secret differs if its value or its key has changed. */
export function differencesOf(
  before: ConfigTree,
  after: ConfigTree,
  secrets: PathPatterns,
): readonly ConfigDifference[] {
  const flatten = (tree: ConfigTree): ConfigTree =>
    encryptedPaths(tree).reduce((flat, path) => withValueAt(flat, path, valueAt(tree, [...path, "$jwe"])), tree);
  return differingPaths(flatten(before), flatten(after)).map((path) => differenceAt(path, before, after, secrets));
}
