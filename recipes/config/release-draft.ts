// Turns a publisher's values into the values of a release: encrypted, validated, and compared with another release.
import { InvalidArgumentError } from "../../sdk/index.ts";
import type { ConfigIssue } from "./config-error.ts";
import type { ConfigDifference } from "./config-options.ts";
import type { SourceProblem } from "./config-sources.ts";
import {
  type ConfigTree,
  differingPaths,
  findPaths,
  isTree,
  masked,
  maskSecrets,
  mergeTrees,
  type Path,
  PathPatterns,
  pathText,
  valueAt,
  withValueAt,
} from "./config-tree.ts";
import { checkJsonSchema } from "./release-schema.ts";
import { encryptedPaths, type Keyring, keyIdAt, unmask } from "./release-secrets.ts";
import { listIds } from "./release-status.ts";
import { type Snapshot, schemasInUse } from "./release-store.ts";

/** A transaction holds up to three copies of this size, and etcd limits a request to 1.5 MiB. */
const maxReleaseBytes = 256 * 1024;

export interface Draft {
  /** The values to store. */
  readonly values: ConfigTree;
  /** Why they cannot be stored, even by force. */
  readonly problems: readonly ConfigIssue[];
  /** Why applications would reject them. */
  readonly objections: readonly ConfigIssue[];
}

const issueOf = ({ path, message }: SourceProblem): ConfigIssue => ({ path: pathText(path), message });

/** Returns a copy of `values`, and rejects anything that JSON would change. */
export function copyValues(values: ConfigTree): ConfigTree {
  if (!isTree(values)) throw new InvalidArgumentError("invalid values: expected a plain object");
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

/** Returns the paths to mask: those that are encrypted in `trees`, and those that an application or `extra` declares. */
export function secretsOf(
  { current, schemas }: Snapshot,
  trees: readonly ConfigTree[],
  extra: readonly string[] = [],
): PathPatterns {
  const declared = [...schemas.values()].flatMap(({ value }) => value?.secrets ?? []);
  return new PathPatterns([
    ...trees.flatMap(encryptedPaths),
    ...declared,
    ...(current.stable?.secretPatterns ?? []),
    ...extra,
  ]);
}

/** Returns whether `pattern` matches a value, or may match part of an encrypted one. */
function isUsed(pattern: string, values: ConfigTree): boolean {
  const patterns = new PathPatterns([pattern]);
  if (encryptedPaths(values).some((path) => patterns.touches(path))) return true;
  return findPaths(values, (_, path) => patterns.has(path)).length > 0;
}

/** Drafts new values on top of the stable release. */
export async function draftValues(
  keyring: Keyring,
  snapshot: Snapshot,
  values: ConfigTree,
  secrets: readonly string[] = [],
): Promise<Draft & { readonly secretPatterns: readonly string[] }> {
  const { values: base = {}, secretPatterns: inherited = [] } = snapshot.current.stable ?? {};
  const hidden = secretsOf(snapshot, [base, values], secrets);
  const unmasked = unmask(values, hidden, base);
  // An application without keys could not read an encrypted value, so its secrets are only masked.
  const declared = [...schemasInUse(snapshot).keys()]
    .map((hash) => snapshot.schemas.get(hash)?.value)
    .flatMap((requirements) => (requirements?.keyIds.length ? requirements.secrets : []));
  const encrypted = new PathPatterns([...encryptedPaths(base), ...declared, ...inherited, ...secrets]);
  const draft = await draftOf(keyring, snapshot, unmasked.tree, encrypted, hidden);
  // A mistyped path would leave its secret in plain text.
  const unused = secrets
    .filter((path) => !isUsed(path, unmasked.tree))
    .map((path) => ({ path, message: "the secret path matches no value" }));
  // A secret that was renamed, or copied from another configuration, would be replaced by its placeholder.
  const isStray = (value: unknown, at: Path): boolean =>
    value === masked && !hidden.has(at) && valueAt(base, at) !== masked;
  const message = `"${masked}" does not identify a stored secret; give the value, or use force to publish this text`;
  return {
    values: draft.values,
    problems: [...unmasked.problems.map(issueOf), ...unused, ...draft.problems],
    objections: [...findPaths(values, isStray).map((path) => issueOf({ path, message })), ...draft.objections],
    secretPatterns: [...new Set([...inherited, ...secrets])].filter(
      (pattern) => pattern.includes("*") && isUsed(pattern, draft.values),
    ),
  };
}

/** Drafts the values of an existing release. Its secrets move to the first key, if they can be decrypted. */
export const draftStored = (keyring: Keyring, snapshot: Snapshot, values: ConfigTree): Promise<Draft> =>
  draftOf(keyring, snapshot, values, new PathPatterns([]), secretsOf(snapshot, [values]));

async function draftOf(
  keyring: Keyring,
  snapshot: Snapshot,
  values: ConfigTree,
  encrypted: PathPatterns,
  hidden: PathPatterns,
): Promise<Draft> {
  const result = await keyring.encrypt(values, encrypted, snapshot.current.stable?.values ?? {});
  const problems = result.problems.map(issueOf);
  const size = Buffer.byteLength(JSON.stringify(result.stored));
  if (size > maxReleaseBytes) {
    problems.push({ path: "", message: `the release has ${size} bytes, but the limit is ${maxReleaseBytes}` });
  }
  return {
    values: result.stored,
    problems,
    objections: await objectionsTo(snapshot, result.stored, result.tree, hidden),
  };
}

/** Returns why applications would reject `stored`. In `plain`, as many of its secrets as possible are decrypted. */
export async function objectionsTo(
  snapshot: Snapshot,
  stored: ConfigTree,
  plain: ConfigTree,
  hidden: PathPatterns,
): Promise<readonly ConfigIssue[]> {
  const issues: ConfigIssue[] = [];
  for (const [hash, ids] of schemasInUse(snapshot)) {
    const requirements = snapshot.schemas.get(hash)?.value;
    const source = ids.length === 0 ? "the last registered schema" : `the schema of ${listIds(ids)}`;
    if (requirements === undefined) {
      issues.push({ path: "", message: "the schema is missing or malformed; restart the instance", source });
      continue;
    }
    for (const path of encryptedPaths(stored)) {
      const keyId = keyIdAt(stored, path);
      if (requirements.keyIds.includes(keyId)) continue;
      const holder = ids.length === 0 ? "the last instance that ran" : listIds(ids);
      const message = `key ${keyId} is not in the \`keys\` of ${holder}; deploy it with releases(client, name, { keys })`;
      issues.push({ path: pathText(path), message });
    }
    const problems = await checkJsonSchema(requirements, plain, encryptedPaths(plain), hidden);
    issues.push(...problems.map((problem) => ({ ...issueOf(problem), source })));
  }
  return issues;
}

/** Compares stored values. A secret differs if its value or its key has changed. */
export function differencesOf(
  before: ConfigTree,
  after: ConfigTree,
  secrets: PathPatterns,
): readonly ConfigDifference[] {
  const flatten = (tree: ConfigTree): ConfigTree =>
    encryptedPaths(tree).reduce((flat, path) => withValueAt(flat, path, valueAt(tree, [...path, "$jwe"])), tree);
  return differingPaths(flatten(before), flatten(after)).map((path) => ({
    path: pathText(path),
    before: maskSecrets(valueAt(before, path), secrets, path),
    after: maskSecrets(valueAt(after, path), secrets, path),
  }));
}
