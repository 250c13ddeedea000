// What has been a secret in a configuration, and how a secret is recognized at another path.
import { pathText, patternAsPath } from "../../config/config-path.ts";
import {
  type ConfigTree,
  findPaths,
  masked,
  type Path,
  PathPatterns,
  pathId,
  quotesAny,
  textsOf,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import type { KnownSecret, SecretRecord, StoredRelease } from "./release-layout.ts";
import { encryptedPaths, isEncrypted, type Keyring } from "./release-secrets.ts";

export const noSecrets: SecretRecord = { version: 0, patterns: [], secrets: [] };

/** Counts ciphertexts. A retry after a rollback, or a key rotation, adds one for the same value. */
const maxValuesPerPath = 10;
/** Beyond this size, the record keeps only the paths of older secrets. */
const maxValueBytes = 128 * 1024;

export const patternsOf = ({ patterns, secrets }: SecretRecord): readonly (string | Path)[] => [
  ...patterns,
  ...secrets.map(({ path }) => path),
];

export const firstVersionOf = ({ since, version }: KnownSecret): number => since ?? version;

/** Adds the secrets of a release. */
export function remember(
  record: SecretRecord,
  { version, values, secretPatterns = [] }: Pick<StoredRelease, "version" | "values" | "secretPatterns">,
): SecretRecord {
  const idOf = (path: Path, value: unknown): string => JSON.stringify([path, value]);
  const firstVersions = new Map(
    record.secrets.map((secret) => [idOf(secret.path, secret.value), firstVersionOf(secret)]),
  );
  const added = encryptedPaths(values).map((path) => {
    const value = valueAt(values, path);
    return { path, version, since: firstVersions.get(idOf(path, value)) ?? version, value };
  });
  const seen = new Map<string, Set<string | undefined>>();
  const isNew = ({ path, value }: KnownSecret): boolean => {
    const texts = seen.get(pathId(path)) ?? new Set();
    const text = JSON.stringify(value);
    if (texts.has(text) || texts.size >= maxValuesPerPath) return false;
    seen.set(pathId(path), texts.add(text));
    return true;
  };
  return {
    version: Math.max(version, record.version),
    patterns: [...new Set([...record.patterns, ...secretPatterns])],
    secrets: [...added, ...record.secrets].sort((a, b) => b.version - a.version).filter(isNew),
  };
}

/** Removes the paths and patterns that `plainText` covers. */
export const forget = (record: SecretRecord, plainText: PathPatterns): SecretRecord => ({
  version: record.version,
  patterns: record.patterns.filter((pattern) => !plainText.has(patternAsPath(pattern))),
  secrets: record.secrets.filter(({ path }) => !plainText.has(path)),
});

/** Returns a record that covers the same paths, and has no values or versions. */
export const withoutValues = ({ patterns, secrets }: SecretRecord): SecretRecord => ({
  ...noSecrets,
  patterns: [...new Set([...patterns, ...secrets.map(({ path }) => pathText(path))])],
});

/** Drops the oldest values of a large record. Every path remains covered. */
export function trim(record: SecretRecord): SecretRecord {
  const covered = new PathPatterns(record.patterns);
  let bytes = 0;
  const secrets = record.secrets.flatMap((secret) => {
    const isCovered = covered.has(secret.path);
    covered.add(secret.path);
    bytes += JSON.stringify(secret).length;
    if (bytes <= maxValueBytes) return [secret];
    return isCovered ? [] : [{ path: secret.path, version: secret.version }];
  });
  return { ...record, secrets };
}

export interface RevealedSecret {
  readonly path: Path;
  readonly version: number;
  /** `undefined` if it cannot be decrypted. */
  readonly texts: readonly string[] | undefined;
}

export async function reveal(keyring: Keyring, { secrets }: SecretRecord): Promise<readonly RevealedSecret[]> {
  const revealed: RevealedSecret[] = [];
  for (const { path, version, value } of secrets) {
    const plain = valueAt((await keyring.decrypt(withValueAt({}, path, value))).tree, path);
    revealed.push({ path, version, texts: plain === undefined || isEncrypted(plain) ? undefined : textsOf(plain) });
  }
  return revealed;
}

/** A plain-text value that is, or may be, the secret at `from`. */
export interface MovedSecret {
  readonly path: Path;
  readonly from: Path;
}

const isIndex = (name: string | undefined): boolean => /^\d+$/.test(name ?? "");
const simplify = (text: string): string => text.toLowerCase().replace(/[\s._-]/g, "");
const lastName = (path: Path): string => simplify(path.join(".").split(".").at(-1)!);
/** Equal for `dbs.0.password` and `dbs.1.password`, and for `db.password` and `DB_PASSWORD`. */
const shapeOf = (path: Path): string =>
  simplify(path.map((name, index) => (isIndex(name) && index < path.length - 1 ? "*" : name)).join("."));

/**
 * Finds the plain-text values that would disclose a known secret. A value that `base` has at the same path discloses
 * nothing new. Any other one is suspect if it contains a secret, or if it has a new path that is named like a secret's.
 *
 * With `sinceVersion`, a secret that a release had since then, and that `values` lacks, may also have been renamed. A
 * new string next to it is then suspect, and so is a changed string with its name. If the secret cannot be decrypted for
 * a comparison, any new or changed string is.
 */
export function findMoved(
  values: ConfigTree,
  base: ConfigTree,
  secrets: readonly RevealedSecret[],
  sinceVersion = Number.POSITIVE_INFINITY,
): readonly MovedSecret[] {
  if (secrets.length === 0) return [];
  const missing = secrets.filter(({ path }) => (valueAt(values, path) ?? "") === "");
  const recent = missing.filter(({ version }) => version >= sinceVersion);
  // A missing secret may have been renamed to a plain-text path. That is ruled out if the release encrypts at least as
  // many new paths as there are missing secrets.
  const added = encryptedPaths(values).filter((path) => !isEncrypted(valueAt(base, path)));
  const renamed = added.length < new Set(recent.map(({ path }) => pathId(path))).size ? recent : [];
  const byShape = new Map(secrets.map((secret) => [shapeOf(secret.path), secret]));
  const byName = new Map(missing.map((secret) => [lastName(secret.path), secret]));

  /** The secret that the value at a new path is named like. */
  const namesakeOf = (path: Path): RevealedSecret | undefined => {
    // A secret may be an object, so every new parent counts too.
    const prefixes = path.map((_, depth) => path.slice(0, depth + 1));
    for (const at of prefixes.filter((prefix) => valueAt(base, prefix) === undefined)) {
      const secret = byShape.get(shapeOf(at)) ?? (isIndex(at.at(-1)) ? undefined : byName.get(lastName(at)));
      if (secret !== undefined) return secret;
    }
    return undefined;
  };
  /** The missing secret that a string may be. One that cannot be decrypted for a comparison may be anywhere. */
  const renamedTo = (value: unknown, isRelated: (secretPath: Path) => boolean): RevealedSecret | undefined =>
    typeof value === "string" ? renamed.find(({ texts, path }) => texts === undefined || isRelated(path)) : undefined;

  const originOf = (path: Path): RevealedSecret | undefined => {
    const [value, old] = [valueAt(values, path), valueAt(base, path)];
    if (isEncrypted(value) || value === old || value === masked || value === "") return undefined;
    const copied = secrets.find(({ texts = [] }) => quotesAny(value, texts));
    if (copied !== undefined) return copied;
    const hasSameName = (other: Path): boolean => !isIndex(path.at(-1)) && lastName(other) === lastName(path);
    if (old !== undefined) return renamedTo(value, hasSameName);
    const isSibling = (other: Path): boolean => pathId(other.slice(0, -1)) === pathId(path.slice(0, -1));
    return namesakeOf(path) ?? renamedTo(value, isSibling);
  };
  return findPaths(values, (value) => isEncrypted(value) || /^(string|number)$/.test(typeof value)).flatMap((path) => {
    const origin = originOf(path);
    return origin === undefined ? [] : [{ path, from: origin.path }];
  });
}
