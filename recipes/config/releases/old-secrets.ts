// Keeps an old secret from going live unnoticed. A password is often changed because the old one has leaked or no
// longer works, so only the caller can decide whether earlier values come with their secrets.
import { isDeepStrictEqual } from "node:util";
import type { SourceProblem } from "../../config/config-sources.ts";
import {
  type ConfigTree,
  masked,
  mergeTrees,
  type Path,
  PathPatterns,
  pathId,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import { firstVersionOf } from "./known-secrets.ts";
import { earlierOf, type KnownSecret, type SecretRecord } from "./release-layout.ts";
import { encryptedPaths, isEncrypted, type Keyring, secretPaths, unmask } from "./release-secrets.ts";
import type { RollbackOptions } from "./release-types.ts";
import type { DraftContext } from "./release-validation.ts";

/** Returns the secrets of `earlier` that `stable` does not have. One that cannot be decrypted counts as different. */
export async function findOldSecrets(
  keyring: Keyring,
  earlier: ConfigTree,
  stable: ConfigTree,
  secrets: PathPatterns,
): Promise<Path[]> {
  const { tree: before } = await keyring.decrypt(earlier);
  const { tree: now } = await keyring.decrypt(stable);
  const present = secretPaths(stable, secrets);
  return secretPaths(earlier, secrets).filter((path) => {
    // A secret that was only renamed is still live.
    const candidates = valueAt(now, path) === undefined ? present : [path];
    return !candidates.some((other) => isDeepStrictEqual(valueAt(before, path), valueAt(now, other)));
  });
}

/** Returns the values that a rollback to `earlier` publishes. Each old secret needs a decision of the caller. */
export async function decideOldSecrets(
  { keyring, snapshot }: DraftContext,
  earlier: ConfigTree,
  secrets: PathPatterns,
  { keepSecrets = [], restoreSecrets = [] }: RollbackOptions,
): Promise<{ readonly values: ConfigTree; readonly problems: readonly SourceProblem[] }> {
  const stable = snapshot.current.stable?.values ?? {};
  const [kept, restored] = [new PathPatterns(keepSecrets), new PathPatterns(restoreSecrets)];
  const problems: SourceProblem[] = [];
  let values = earlier;
  for (const path of await findOldSecrets(keyring, earlier, stable, secrets)) {
    if (restored.has(path)) continue;
    const isInArray = path.some((_, depth) => Array.isArray(valueAt(earlier, path.slice(0, depth))));
    if (!kept.has(path)) problems.push({ path, message: undecided });
    else if (valueAt(stable, path) === undefined && !isInArray) values = withValueAt(values, path, undefined);
    else values = withValueAt(values, path, masked);
  }
  // The merge drops the properties that are `undefined`.
  const unmasked = unmask(mergeTrees([values]), secrets, stable);
  const message = "the secret cannot be kept, because its array element differs; publish the values instead";
  return {
    values: unmasked.tree,
    problems: [...problems, ...unmasked.problems.map(({ path }) => ({ path, message }))],
  };
}

const undecided =
  "the secret has changed since that version; add its path to `keepSecrets` (--keep-secrets) to keep the present " +
  "value, or to `restoreSecrets` (--restore-secrets) to make the old one live again";

/** Finds the secrets that new values would bring back after a later release has replaced or removed them, as a stale file does. */
export async function findStaleSecrets(
  { keyring, snapshot }: DraftContext,
  plain: ConfigTree,
  secrets: PathPatterns,
  restoreSecrets: readonly string[],
): Promise<SourceProblem[]> {
  const { stable } = snapshot.current;
  const { tree: now } = await keyring.decrypt(stable?.values ?? {});
  const restored = new PathPatterns(restoreSecrets);
  const problems: SourceProblem[] = [];
  const paths = new Map(snapshot.secrets.secrets.map(({ path }) => [pathId(path), path]));
  const liveSecrets = encryptedPaths(stable?.values).map((path) => valueAt(now, path));
  for (const path of paths.values()) {
    const [given, present] = [valueAt(plain, path), valueAt(now, path)];
    // A secret that was only renamed is still live.
    const liveValues = present === undefined ? liveSecrets : [present];
    if (restored.has(path) || given === undefined || liveValues.some((live) => isDeepStrictEqual(given, live)))
      continue;
    const uses = await usesOf(keyring, snapshot.secrets, path, given);
    if (uses.length === 0) continue;
    const { version } = uses[0]!;
    // The secret of a release that was just rolled back is newer than the stable one, and the next attempt repeats it.
    if (present === undefined) {
      if (firstVersionOf(uses[0]!) > (stable?.restores ?? stable?.version ?? 0)) continue;
    } else {
      const presentSince = firstUseOf(await usesOf(keyring, snapshot.secrets, path, present));
      if (version > (stable?.previous ?? 0) && firstUseOf(uses) > presentSince) continue;
    }
    problems.push(staleSecretProblem(path, version, present));
  }
  // The record has only ciphertexts. The old values of a secret that is just masked are in the preceding releases.
  for (const path of secretPaths(plain, secrets)) {
    const [given, present] = [valueAt(plain, path), valueAt(now, path)];
    if (paths.has(pathId(path)) || restored.has(path) || isEncrypted(given)) continue;
    const livePaths = present === undefined ? secretPaths(now, secrets) : [path];
    if (livePaths.some((live) => isDeepStrictEqual(given, valueAt(now, live)))) continue;
    const use = earlierOf(snapshot.current).find(({ values }) => isDeepStrictEqual(given, valueAt(values, path)));
    if (use !== undefined) problems.push(staleSecretProblem(path, use.version, present));
  }
  return problems;
}

function staleSecretProblem(path: Path, version: number, present: unknown): SourceProblem {
  const [fate, remedy] =
    present === undefined
      ? ["been removed", "leave it out"]
      : ["changed", `write "${masked}" to keep the present value`];
  const cause = `the secret had this value in version ${version}, and has ${fate} since`;
  return { path, message: `${cause}; ${remedy}, or add the path to \`restoreSecrets\` (--restore-secrets)` };
}

/** Returns the entries in which the secret at `path` has the value `wanted`, newest first. */
async function usesOf(keyring: Keyring, record: SecretRecord, path: Path, wanted: unknown): Promise<KnownSecret[]> {
  const uses: KnownSecret[] = [];
  for (const secret of record.secrets.filter((other) => isDeepStrictEqual(other.path, path))) {
    const { tree } = await keyring.decrypt(withValueAt({}, path, secret.value));
    if (isDeepStrictEqual(valueAt(tree, path), wanted)) uses.push(secret);
  }
  return uses;
}

const firstUseOf = (uses: readonly KnownSecret[]): number => Math.min(...uses.map(firstVersionOf));
