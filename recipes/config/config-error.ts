// Configuration errors. They never contain secret values, so they are safe to log.

import { type ErrorDetails, QuorateError } from "../../sdk/index.ts";
import { brand } from "../../sdk/internal/copies.ts";

/** One validation problem in a configuration. */
export interface ConfigIssue {
  /** Path of the value, such as `db.port` or `limits."a.example.com"`; empty for the root. */
  readonly path: string;
  readonly message: string;
  /** Where the problem was found: the source that supplied the value, or the schema that objects to a release. */
  readonly source?: string | undefined;
}

/**
 * The configuration failed validation (`CONFIG_INVALID`), could not be read (`CONFIG_UNAVAILABLE`), or is valid, but
 * `apply` has failed for it (`CONFIG_APPLY_FAILED`). The last is retryable, and its `cause` is what `apply` threw. If that
 * error may hold a secret, the cause is a copy with the secrets masked, and without the properties that are objects.
 */
export class ConfigError extends QuorateError {
  static {
    brand(ConfigError, "ConfigError");
  }

  override readonly name = "ConfigError";
  /** The individual problems; empty if the error is not about specific values. */
  readonly issues: readonly ConfigIssue[];

  constructor(
    code: "CONFIG_APPLY_FAILED" | "CONFIG_INVALID" | "CONFIG_UNAVAILABLE",
    message: string,
    issues: readonly ConfigIssue[],
    details: ErrorDetails = {},
  ) {
    super(code, message, details);
    this.issues = issues;
  }

  /** @internal Creates a `CONFIG_INVALID` error whose message lists `issues`. */
  static of(issues: readonly ConfigIssue[], source?: string): ConfigError {
    const texts = issues.map(({ path, message, source: origin }) => {
      // The name of a source cannot be reworded itself, because it identifies the source in `lastGood` files.
      const from = origin === undefined ? "" : ` (in ${origin.replace(/^releases /, "the release of ")})`;
      return (path === "" ? message : `${path}: ${message}`) + from;
    });
    const where = source === undefined ? "" : `${source}: `;
    return new ConfigError("CONFIG_INVALID", where + texts.join("; "), issues);
  }
}

/**
 * What a configuration has started with, because its sources failed with `error`.
 * - `earlierRelease`: the release `version` of `source`, because the stable release was rejected.
 * - `lastGood`: the `lastGood` file, because the cluster was unavailable, or its values were invalid or failed
 *   in `apply`.
 * - `survivor`: the values of a member without a leader, which may be stale. It requires a `lazy` client.
 * - `incomplete`: all sources except those in `missing`, which have not responded yet.
 */
export type ConfigFallback =
  | { readonly kind: "earlierRelease"; readonly source: string; readonly version: number; readonly error: ConfigError }
  | { readonly kind: "lastGood"; readonly savedAt: Date; readonly error: ConfigError }
  | { readonly kind: "survivor"; readonly error: ConfigError }
  | { readonly kind: "incomplete"; readonly missing: readonly string[]; readonly error: ConfigError };
