// Encryption of secret values. A secret is stored as `{ "$jwe": <compact JWE> }` (RFC 7516, `dir` with A256GCM). The
// authenticated header names the configuration and the path, so a ciphertext that is copied elsewhere does not decrypt.
// `absoluteName` includes the client's namespace.

import { createHash, randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { type Client, InvalidArgumentError } from "../../../sdk/index.ts";
import type { SourceProblem } from "../../config/config-sources.ts";
import {
  type ConfigTree,
  findPaths,
  isTree,
  isWithin,
  masked,
  maskSecrets,
  type Path,
  type PathPatterns,
  valueAt,
  withValueAt,
} from "../../config/config-tree.ts";
import { parseValue } from "../../config/config-value.ts";

const keyBytes = 32;

/** Holds the default keys of the SDK and of the CLI, separated by commas or white space. */
export const encryptionKeysVariable = "QUORATECTL_ENCRYPTION_KEYS";

const keysRemedy = `set ${encryptionKeysVariable}, or pass \`encryptionKeys\` (--encryption-keys-file)`;

export const splitKeys = (text: string): string[] => text.split(/[\s,]+/).filter((key) => key !== "");

/** Returns a new random key for the `encryptionKeys` option: 32 bytes in base64url. */
export const generateEncryptionKey = (): string => randomBytes(keyBytes).toString("base64url");

/** Returns the keys by their ID, in the given order. `origin` names them in errors, which never quote a key. */
function parseKeys(texts: readonly string[], origin: string): ReadonlyMap<string, Uint8Array> {
  if (!Array.isArray(texts)) throw new InvalidArgumentError(`invalid ${origin}: expected an array of strings`);
  const keys = new Map<string, Uint8Array>();
  for (const [index, text] of texts.entries()) {
    if (typeof text !== "string" || !/^[\w+/-]{43}=?$/.test(text.trim())) {
      const remedy = "create a key with generateEncryptionKey() or quorate config keygen";
      throw new InvalidArgumentError(`invalid ${origin}[${index}]: expected ${keyBytes} bytes in base64; ${remedy}`);
    }
    const key = Buffer.from(text.trim(), "base64");
    keys.set(createHash("sha256").update(key).digest("hex").slice(0, 12), key);
  }
  return keys;
}

interface Encrypted {
  readonly $jwe: string;
}

export const isEncrypted = (value: unknown): value is Encrypted => isTree(value) && typeof value["$jwe"] === "string";

/** Builds no paths, because every instance runs it on every release and most releases have no secrets. */
const hasEncrypted = (value: unknown): boolean =>
  typeof value === "object" && value !== null && (isEncrypted(value) || Object.values(value).some(hasEncrypted));

export const encryptedPaths = (values: unknown): Path[] => (hasEncrypted(values) ? findPaths(values, isEncrypted) : []);

/** Reads the header without authenticating it. */
function headerOf({ $jwe }: Encrypted): ConfigTree {
  const header = parseValue(Buffer.from($jwe.split(".", 1)[0]!, "base64url").toString());
  return isTree(header) ? header : {};
}

/** Returns the ID of the key that encrypted the value at `path`. */
export const keyIdAt = (values: ConfigTree, path: Path): string =>
  String(headerOf(valueAt(values, path) as Encrypted)["kid"]);

export interface Decrypted {
  /** The values in plain text, except for those in `locked` and `problems`. */
  readonly tree: ConfigTree;
  /** Secrets whose key is not in the keyring. */
  readonly locked: readonly SourceProblem[];
  /** Secrets that were moved or modified. */
  readonly problems: readonly SourceProblem[];
}

export class Keyring {
  /** The name of the configuration, including the client's namespace. */
  readonly absoluteName: string;
  readonly #keys: ReadonlyMap<string, Uint8Array>;

  /** Without `keys`, those of the environment apply. An empty array means none. */
  constructor(client: Client, name: string, keys: readonly string[] | undefined) {
    this.absoluteName = client.namespace + name;
    this.#keys =
      keys === undefined
        ? parseKeys(splitKeys(process.env[encryptionKeysVariable] ?? ""), encryptionKeysVariable)
        : parseKeys(keys, "encryptionKeys");
  }

  /** The first one encrypts. */
  get ids(): readonly string[] {
    return [...this.#keys.keys()];
  }

  async decrypt(values: ConfigTree): Promise<Decrypted> {
    const locked: SourceProblem[] = [];
    const problems: SourceProblem[] = [];
    let tree = values;
    for (const path of encryptedPaths(values)) {
      const secret = valueAt(values, path) as Encrypted;
      const header = headerOf(secret);
      const key = this.#keys.get(String(header["kid"]));
      const isOwn = header["absoluteName"] === this.absoluteName;
      if (!isOwn || !isDeepStrictEqual(header["path"], path)) {
        const names = isOwn ? "" : ` (${header["absoluteName"]}, not ${this.absoluteName})`;
        problems.push({ path, message: `the secret was encrypted for another path or configuration${names}` });
      } else if (key === undefined) {
        locked.push({
          path,
          message: `the secret is encrypted with key ${header["kid"]}, which is not in \`encryptionKeys\`; ${keysRemedy}`,
        });
      } else {
        const { compactDecrypt } = await import("jose/jwe/compact/decrypt");
        const allowed = { keyManagementAlgorithms: ["dir"], contentEncryptionAlgorithms: ["A256GCM"] };
        try {
          const { plaintext } = await compactDecrypt(secret.$jwe, key, allowed);
          tree = withValueAt(tree, path, parseLimitedJson(Buffer.from(plaintext).toString()));
        } catch {
          // The cause could quote the plain text.
          problems.push({ path, message: "the secret is corrupt" });
        }
      }
    }
    return { tree, locked, problems };
  }

  /**
   * Encrypts the values that satisfy `isSecret` with the first key, as well as those that are already encrypted. An
   * unchanged secret keeps its ciphertext from `base`, so comparing stored values shows exactly what has changed.
   */
  async encrypt(
    values: ConfigTree,
    isSecret: (path: Path) => boolean,
    base: ConfigTree,
  ): Promise<Decrypted & { stored: ConfigTree }> {
    const { tree, locked, problems: found } = await this.decrypt(values);
    const { tree: plainBase } = await this.decrypt(base);
    const problems = [...found];
    const [kid] = this.ids;
    const isCurrent = (header: ConfigTree): boolean =>
      header["kid"] === kid && header["absoluteName"] === this.absoluteName;
    let stored = values;
    for (const path of findPaths(values, (value, at) => isEncrypted(value) || isSecret(at))) {
      const [value, old] = [valueAt(tree, path), valueAt(base, path)];
      if (isEncrypted(value)) continue;
      if (kid === undefined || locked.some((secret) => isWithin(secret.path, path))) {
        problems.push({ path, message: `failed to encrypt the secret: its key is missing; ${keysRemedy}` });
        continue;
      }
      const isKept = isEncrypted(old) && isCurrent(headerOf(old)) && isDeepStrictEqual(valueAt(plainBase, path), value);
      stored = withValueAt(stored, path, isKept ? old : await this.#encrypt(value, kid, path));
    }
    return { stored, tree, locked, problems };
  }

  async #encrypt(value: unknown, kid: string, path: Path): Promise<Encrypted> {
    const { CompactEncrypt } = await import("jose/jwe/compact/encrypt");
    const header = { alg: "dir", enc: "A256GCM", kid, path, absoluteName: this.absoluteName };
    const jwe = new CompactEncrypt(Buffer.from(JSON.stringify(value))).setProtectedHeader(header);
    return { $jwe: await jwe.encrypt(this.#keys.get(kid)!) };
  }
}

/** Returns the paths of `values` that are encrypted, or that `secrets` matches. */
export const secretPaths = (values: ConfigTree | undefined, secrets: PathPatterns): Path[] =>
  findPaths(values, (value, path) => isEncrypted(value) || secrets.has(path));

/** Returns the secrets of `earlier` at whose paths `later` stores something else. It needs no keys. */
export const replacedSecrets = (earlier: ConfigTree | undefined, later: ConfigTree, secrets: PathPatterns): Path[] =>
  secretPaths(earlier, secrets).filter((path) => !isDeepStrictEqual(valueAt(earlier, path), valueAt(later, path)));

/**
 * Returns the releases among `earlier` to which instances may return from `release` without a publisher. If none waits,
 * nothing ends the rollout or sees its outcome, so an application could make a revoked secret live again at any time.
 */
export const undoTargets = <Release extends { readonly values: ConfigTree }>(
  earlier: readonly Release[],
  release: { readonly values: ConfigTree },
  secrets: PathPatterns,
  isAwaited: boolean,
): readonly Release[] =>
  isAwaited ? earlier : earlier.filter(({ values }) => replacedSecrets(values, release.values, secrets).length === 0);

/** Replaces masked secrets by their values in `base`, so that the output of `get` can be edited and published. */
export function unmask(
  values: ConfigTree,
  secrets: PathPatterns,
  base: ConfigTree,
): { readonly tree: ConfigTree; readonly problems: readonly SourceProblem[] } {
  const problems: SourceProblem[] = [];
  const [shown, shownBase] = [maskSecrets(values, secrets), maskSecrets(base, secrets)];
  let tree = values;
  for (const path of findPaths(values, (value, at) => value === masked && secrets.has(at))) {
    // An array index identifies a secret only while its element is unchanged. After a reordering, the secret would be
    // paired with another element's settings.
    const depth = path.findLastIndex((_, at) => Array.isArray(valueAt(values, path.slice(0, at))));
    const element = path.slice(0, depth + 1);
    const isSame = depth === -1 || isDeepStrictEqual(valueAt(shown, element), valueAt(shownBase, element));
    if (isSame && valueAt(base, path) !== undefined) tree = withValueAt(tree, path, valueAt(base, path));
    else problems.push({ path, message: `"${masked}" does not identify a stored secret; give the value` });
  }
  return { tree, problems };
}
