// Decides which namespaces are accepted. A namespace is a plain key prefix, so `prod` contains the keys of `production/`.
// No slash is ever added, because that would move the keys of running applications.
import { InvalidArgumentError } from "../errors.ts";

/** The setting with which a user accepts any namespace, to reach the keys that are stored under it. */
export interface NamespaceOverride {
  readonly isSet: boolean;
  /** How to set it, such as `allowUnterminatedNamespace: true`. */
  readonly spelling: string;
}

function invalid(namespace: string, cause: string, override: NamespaceOverride | undefined): InvalidArgumentError {
  const existing =
    override === undefined
      ? ", which selects other keys"
      : ` for new data, or set ${override.spelling} to keep existing keys`;
  return new InvalidArgumentError(
    `invalid namespace ${JSON.stringify(namespace)}: ${cause}; use ${JSON.stringify(`${namespace}/`)}${existing}`,
  );
}

/**
 * Checks the namespace of a client or of the gRPC proxy. Any separator may end it, as in etcd's clients.
 *
 * @throws {InvalidArgumentError} It ends in a letter or a digit.
 */
export function checkTerminated(namespace: string | Uint8Array, override: NamespaceOverride): void {
  const text = typeof namespace === "string" ? namespace : Buffer.from(namespace).toString();
  // A mark is the accent or the vowel sign of a letter. With the flag `u`, V8 misses a final letter above U+FFFF.
  if (override.isSet || !/[\p{L}\p{M}\p{N}]$/v.test(text)) return;
  throw invalid(text, "it ends in a letter or digit, so it also contains the keys of every longer name", override);
}

/**
 * Returns a namespace from a flag, a variable or a context. Only a slash may end it, because another character there is
 * more likely a slip than a separator.
 *
 * @throws {InvalidArgumentError} It is not empty and does not end with a slash.
 */
export function checkNamespace(namespace: string, override?: NamespaceOverride): string {
  if (namespace === "" || namespace.endsWith("/") || override?.isSet) return namespace;
  throw invalid(namespace, "a namespace is a key prefix, so it must end with a slash", override);
}
