// Checks values against what the applications have registered: their schemas and their keys.

import type { ConfigIssue } from "../../config/config-error.ts";
import { type ConfigTree, type Path, PathPatterns, pathId, pathText, valueAt } from "../../config/config-tree.ts";
import type { WaitDeadline } from "../../internal/waiting.ts";
import { encryptedPaths, type Keyring, keyIdAt } from "./release-secrets.ts";
import { type DraftSnapshot, schemasInUse } from "./release-snapshot.ts";
import { listIds } from "./release-status.ts";
import type { SchemaVerdict } from "./schema-check.ts";
import { checkSchemas } from "./schema-threads.ts";

export interface DraftContext {
  readonly keyring: Keyring;
  readonly snapshot: DraftSnapshot;
  readonly deadline: WaitDeadline;
}

export interface Validation {
  /** Why applications would reject the values. */
  readonly objections: readonly ConfigIssue[];
  /** Keys that no application's schema describes. */
  readonly warnings: readonly ConfigIssue[];
}

const maxWarnings = 20;

/** Returns the secrets in `stored` that an application cannot decrypt. */
export function missingKeys(snapshot: DraftSnapshot, stored: ConfigTree): readonly ConfigIssue[] {
  const secrets = encryptedPaths(stored).map((path) => ({ path: pathText(path), keyId: keyIdAt(stored, path) }));
  return [...schemasInUse(snapshot)].flatMap(([hash, ids]) => {
    const keyIds = snapshot.schemas.get(hash)?.value?.keyIds;
    const holder = ids.length === 0 ? "the last instance that ran" : listIds(ids);
    return secrets
      .filter(({ keyId }) => keyIds !== undefined && !keyIds.includes(keyId))
      .map(({ path, keyId }) => ({
        path,
        message: `key ${keyId} is not in the \`encryptionKeys\` of ${holder}; deploy it with releaseSource(client, name, { encryptionKeys })`,
      }));
  });
}

/** Validates `stored`. In `plain`, as many of its secrets as possible are decrypted. */
export async function validateValues(
  { keyring, snapshot, deadline }: DraftContext,
  stored: ConfigTree,
  plain: ConfigTree,
  hidden: PathPatterns,
  additions: readonly Path[] = [],
): Promise<Validation> {
  const objections = [...missingKeys(snapshot, stored)];
  const registered = [...schemasInUse(snapshot)].flatMap(([hash, ids]) => {
    const schema = snapshot.schemas.get(hash)?.value;
    const source = ids.length === 0 ? "the last registered schema" : `the schema of ${listIds(ids)}`;
    if (schema !== undefined) return schema.jsonSchema === undefined ? [] : [{ schema, source }];
    objections.push({ path: "", message: "the schema is missing or malformed; restart the instance", source });
    return [];
  });
  const schemas = registered.map(({ schema }) => schema);
  const job = { schemas, values: plain, opaque: encryptedPaths(plain), additions };
  const { verdicts, failure } = await checkSchemas(keyring.absoluteName, job, deadline.signal).catch(() => {
    throw deadline.error;
  });
  for (const [index, { problems }] of verdicts.entries()) {
    for (const { path, message, keyword } of problems) {
      const shown = keyword !== undefined && hidden.has(path) ? `invalid value (${keyword})` : message;
      objections.push({ path: pathText(path), message: shown, source: registered[index]?.source });
    }
  }
  if (failure !== undefined) {
    const message = `failed to evaluate the registered schemas: ${failure}`;
    objections.push({ path: "", message, source: registered[verdicts.length]?.source });
    return { objections, warnings: [] };
  }
  // The keys within a secret are part of it.
  const unknown = unknownToAll(verdicts).filter((path) => !hidden.has(path.slice(0, -1)));
  const { tree: base } = await keyring.decrypt(snapshot.current.stable?.values ?? {});
  const misspelled = unconfirmedAdditions(additions, verdicts, base).map((path) => pathText(upToSecret(path, hidden)));
  for (const path of [...new Set(misspelled)].slice(0, maxWarnings)) {
    const cause = "the override replaces no value of the source, and no registered schema names it";
    const remedy = "check its spelling, or add it with `force` (--force)";
    objections.push({ path, message: `${cause}; ${remedy}` });
  }
  const message = "no registered schema has this key; check its spelling";
  return { objections, warnings: unknown.slice(0, maxWarnings).map((path) => ({ path: pathText(path), message })) };
}

/** Shortens `path` to the secret that contains it, if there is one. */
const upToSecret = (path: Path, hidden: PathPatterns): Path =>
  path.filter((_, depth) => !hidden.has(path.slice(0, depth)));

/** An addition is intended if a schema names it, or if the stable release has it and the schemas do not contradict that. */
function unconfirmedAdditions(
  additions: readonly Path[],
  verdicts: readonly SchemaVerdict[],
  base: ConfigTree,
): Path[] {
  const named = new Set(verdicts.flatMap(({ namedKeys = [] }) => namedKeys.map(pathId)));
  const unknown = new PathPatterns(unknownToAll(verdicts));
  return additions.filter(
    (path) => !named.has(pathId(path)) && (valueAt(base, path) === undefined || unknown.has(path)),
  );
}

/** Returns the outermost paths that are unknown to every schema. */
function unknownToAll([first, ...others]: readonly SchemaVerdict[]): readonly Path[] {
  return others.reduce((paths, { unknownKeys }) => {
    const [ours, theirs] = [new PathPatterns(paths), new PathPatterns(unknownKeys)];
    const deeper = unknownKeys.filter((path) => ours.has(path.slice(0, -1)));
    return [...paths.filter((path) => theirs.has(path)), ...deeper];
  }, first?.unknownKeys ?? []);
}
