// The public types of configuration releases.
import type { CallOptions, Duration } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../config-error.ts";
import type { ConfigDifference } from "../config-options.ts";
import type { ConfigTree } from "../config-tree.ts";

/**
 * Encryption keys, as an array or a comma-separated string. Each is 32 bytes in base64 or base64url; see
 * {@link generateConfigKey}. The first key encrypts, and all keys decrypt.
 */
export type ConfigKeys = string | readonly string[];

/** Options of {@link ConfigReleases}. */
export interface ConfigReleasesOptions {
  /** Needed to publish new secrets and to compare, validate or reveal stored ones. Default: none. */
  readonly keys?: ConfigKeys | undefined;
  /** Recorded in each release. It is not authenticated. Default: `<OS user>@<hostname>`. */
  readonly author?: string | undefined;
}

/** An entry of the release history. */
export interface ReleaseInfo {
  /** Counts from 1 and is never reused. */
  readonly version: number;
  /** Who published the release, as stated by the publisher. */
  readonly author: string;
  /** When it was published: ISO 8601, by the publisher's clock. */
  readonly time: string;
  /** The publisher's description; may be empty. */
  readonly message: string;
  /**
   * - `canary`: only the canaries receive it.
   * - `released`: it was released to all instances. A later release may have replaced it.
   * - `rolledBack`: it was withdrawn, as a canary or later.
   */
  readonly state: "canary" | "released" | "rolledBack";
  /** Why the release was rolled back. */
  readonly reason?: string | undefined;
  /** Set if a rollback created this release: the version whose values it has, or 0 for no values. */
  readonly restores?: number | undefined;
}

/** A release with its values. */
export interface Release extends ReleaseInfo {
  /** The values, with secrets in the form that {@link GetReleaseOptions.secrets} selects. */
  readonly values: ConfigTree;
  /** Dot-separated paths of the encrypted values. */
  readonly secrets: readonly string[];
}

/** Options of {@link ConfigReleases.get}. */
export interface GetReleaseOptions extends CallOptions {
  /** Default: the stable release. */
  readonly version?: number | undefined;
  /** Returns secrets as `"***"` (default), as stored (`{ $jwe: "..." }`), or as plain text, which needs `keys`. */
  readonly secrets?: "masked" | "encrypted" | "decrypted" | undefined;
}

/** Options of {@link ConfigReleases.diff}. */
export interface DiffOptions extends CallOptions {
  /** The version to compare with. Default: the stable release. */
  readonly from?: number | undefined;
  /** See {@link PublishOptions.secrets}. */
  readonly secrets?: readonly string[] | undefined;
  /** See {@link PublishOptions.plainText}. */
  readonly plainText?: readonly string[] | undefined;
}

/** Result of {@link ConfigReleases.diff}. */
export interface ReleaseDiff {
  /** The version that was compared with, or 0 if there is none. Pass it to {@link PublishOptions.baseVersion}. */
  readonly baseVersion: number;
  /** The changed values, with secrets masked. `before` or `after` is `undefined` for an added or removed value. */
  readonly differences: readonly ConfigDifference[];
  /** Why `publish` would reject the new values. The `source` of an issue names the instances that object. */
  readonly issues: readonly ConfigIssue[];
  /** See {@link PublishResult.warnings}. */
  readonly warnings?: readonly ConfigIssue[] | undefined;
}

/** Options of {@link ConfigReleases.compare}. */
export interface CompareOptions extends CallOptions {
  /** The version of this configuration. Default: its stable release. */
  readonly from?: number | undefined;
  /** The version of the source. Default: its stable release. */
  readonly sourceVersion?: number | undefined;
}

/** What {@link ConfigReleases.copy} copies. */
export interface CopyOptions {
  /** The version of the source. Default: its stable release. */
  readonly sourceVersion?: number | undefined;
  /**
   * Values that replace those of the source, as a JSON merge patch (RFC 7386): objects are merged, `null` removes a
   * value, and anything else replaces it. `"***"` keeps a secret that only the target has. Default: none.
   */
  readonly overrides?: ConfigTree | undefined;
  /**
   * Secrets to take from the source, such as `license.key`, or `*` for all. They are decrypted with the source's `keys`
   * and encrypted with the target's. Each path must match a secret. Default: none; the target keeps its own.
   */
  readonly copySecrets?: readonly string[] | undefined;
}

/** Result of {@link ConfigReleases.compare} and {@link ConfigReleases.previewCopy}. */
export interface EnvironmentDiff extends ReleaseDiff {
  /** The version of the source that was read. */
  readonly sourceVersion: number;
}

/**
 * Selects the instances that receive a release first. An instance that starts later receives the stable release, unless
 * it has the ID of a canary or the selected `labels`.
 */
export type CanarySelector =
  | {
      /** Instance IDs. All of them must be running. */
      readonly instances: readonly string[];
    }
  | {
      /** Selects the instances that have all of these labels. At least one must be running. */
      readonly labels: { readonly [name: string]: string };
    }
  | {
      /** Share of the running instances, above 0 and at most 100, rounded up to whole instances. */
      readonly percent: number;
    };

/** Options of {@link ConfigReleases.finish}. */
export interface FinishOptions extends CallOptions {
  /** Called with the status when the wait starts and whenever it changes. */
  readonly onProgress?: ((status: ReleaseStatus) => void) | undefined;
}

/** Options of {@link ConfigReleases.promote}. */
export interface PromoteOptions extends FinishOptions {
  /** The canary's version. The call fails with `CONFLICT` if another one is in progress. Default: any. */
  readonly version?: number | undefined;
  /** Promotes even if canaries have failed or not reported, or validation fails. Default: `false`. */
  readonly force?: boolean | undefined;
  /** Waits until all instances have applied the release, and rolls it back if one fails. Default: `false`. */
  readonly wait?: boolean | undefined;
}

/** Options of {@link ConfigReleases.widen}. */
export interface WidenOptions extends FinishOptions {
  /** The canary's version. The call fails with `CONFLICT` if another one is in progress. Default: any. */
  readonly version?: number | undefined;
  /**
   * Waits until the present canaries have run the release for its bake time, widens it, and then waits like
   * {@link PublishOptions.wait}. Default: `false`, which widens at once.
   */
  readonly wait?: boolean | "verdicts" | undefined;
}

/** Options of {@link ConfigReleases.publish}. */
export interface PublishOptions extends FinishOptions {
  /** Describes the change. Default: empty. */
  readonly message?: string | undefined;
  /** Fails with `CONFLICT` unless this is the stable version; 0 means none. Default: the version that the call reads. */
  readonly baseVersion?: number | undefined;
  /**
   * Paths to encrypt, such as `db.password` or `services.*.token`. Each must match a value. The configuration
   * remembers them, and encrypts them in every later release, like the `secrets` of applications that have keys. The
   * value `"***"` keeps the stored secret.
   */
  readonly secrets?: readonly string[] | undefined;
  /**
   * Paths to store unencrypted although they are, or look like, known secrets. The configuration forgets that they
   * were secret. Nothing else has this effect, including `force`. Default: none.
   */
  readonly plainText?: readonly string[] | undefined;
  /**
   * If `false`, the call fails with `CONFLICT` unless the configuration has a release or an application has registered
   * for it. Use it for names that a person types. Default: `true`.
   */
  readonly create?: boolean | undefined;
  /** Releases to these instances only, until the release is promoted. Default: all instances at once. */
  readonly canary?: CanarySelector | undefined;
  /** How long each instance must run the release before it passes. Default: `"15s"` for a canary, otherwise 0. */
  readonly bakeTime?: Duration | undefined;
  /**
   * `true` runs the rollout to its end, like {@link ConfigReleases.finish}. `"verdicts"` does the same, but does not
   * promote a canary: it returns once the canaries have applied it, or rolls it back. Default: `false`.
   */
  readonly wait?: boolean | "verdicts" | undefined;
  /** Skips validation against the applications' schemas and keys. Default: `false`. */
  readonly force?: boolean | undefined;
  /** Number of releases to keep, from 2 to 1,000. It is stored and applies to later releases too. Initially 100. */
  readonly maxHistory?: number | undefined;
}

/** Options of {@link ConfigReleases.rollback}. */
export interface RollbackOptions extends FinishOptions {
  /** The version whose values to restore. Default: withdraw the canary, or else restore the previous stable release. */
  readonly to?: number | undefined;
  /** The release to withdraw. The call fails with `CONFLICT` unless it is the canary or, without one, stable. */
  readonly version?: number | undefined;
  /** The reason, for the history. */
  readonly message?: string | undefined;
  /** Fails with `CONFLICT` unless this is the stable version. Default: the version that the call reads. */
  readonly baseVersion?: number | undefined;
  /** Skips validation, and allows restoring a release that was rolled back. Default: `false`. */
  readonly force?: boolean | undefined;
  /** See {@link PublishOptions.plainText}. Otherwise, what has become a secret since the release is encrypted. */
  readonly plainText?: readonly string[] | undefined;
  /** Waits until no instance is pending, and sets {@link PublishResult.rejection}. Default: `false`. */
  readonly wait?: boolean | undefined;
}

/** Result of a call that changes releases. */
export interface PublishResult {
  /**
   * - `released`: `version` is the stable release.
   * - `canary`: `version` is a canary and awaits `promote`, `rollback` or `finish`.
   * - `rolledBack`: `version` was withdrawn, for `reason`.
   * - `unchanged`: there was nothing to do; `version` is the stable release.
   */
  readonly outcome: "released" | "canary" | "rolledBack" | "unchanged";
  /** The release that `outcome` describes. */
  readonly version: number;
  /** The stable version after the call; 0 if there is none. */
  readonly stableVersion: number;
  /** Why the release was rolled back. */
  readonly reason?: string | undefined;
  /** Set if a `rollback`, or an `unchanged` `publish`, waited and instances reject the stable release: which, and why. */
  readonly rejection?: string | undefined;
  /** The keys of the values that no registered schema describes. Omitted if there are none, and with `force`. */
  readonly warnings?: readonly ConfigIssue[] | undefined;
}

/** A running instance of an application. */
export interface ReleaseInstance {
  /** The instance ID. Processes that share an ID are listed separately. */
  readonly id: string;
  /** The instance's labels. */
  readonly labels: { readonly [name: string]: string };
  /** Whether the current canary selects this instance. */
  readonly isCanary: boolean;
  /** The version that it runs; 0 if none. */
  readonly version: number;
  /** The version that it should run. */
  readonly targetVersion: number;
  /**
   * - `pending`: it has not reported on `targetVersion` yet.
   * - `baking`: it runs `targetVersion`, but for less than the bake time.
   * - `applied`: it runs `targetVersion`.
   * - `rejected`: it rejected `targetVersion`.
   * - `unhealthy`: it runs `targetVersion` and fails its health check.
   */
  readonly state: "pending" | "baking" | "applied" | "rejected" | "unhealthy";
  /** Why it is `rejected` or `unhealthy`. */
  readonly reason?: string | undefined;
  /** Whether it has registered a JSON Schema, against which releases are validated. */
  readonly hasSchema: boolean;
}

/** A rollout that has not finished. */
export interface Rollout {
  /** The release that is being rolled out. */
  readonly release: ReleaseInfo;
  /** Whether the canaries or all instances receive it. */
  readonly stage: "canary" | "all";
  /** How the canaries were last selected or widened. */
  readonly selector?: CanarySelector | undefined;
  /** How long each instance must run the release before it passes. */
  readonly bakeTimeMs: number;
  /** What {@link ConfigReleases.finish} would do now: wait (`pending`), proceed (`passed`) or roll back (`failed`). */
  readonly verdict: "pending" | "passed" | "failed";
  /** Explains the verdict, for example by naming the instance that failed. */
  readonly reason: string;
}

/** Result of {@link ConfigReleases.status}. */
export interface ReleaseStatus {
  /** Name of the configuration. */
  readonly name: string;
  /** The release of all instances except canaries; `undefined` before the first. */
  readonly stable: ReleaseInfo | undefined;
  /** The unfinished rollout, if any. Its publisher may or may not be running. */
  readonly rollout: Rollout | undefined;
  /** The running instances, sorted by ID, and then any that are starting with the canary. */
  readonly instances: readonly ReleaseInstance[];
  /** One sentence that describes the state. */
  readonly summary: string;
}

/** An entry of {@link listConfigs}. */
export interface ConfigSummary {
  /** Name of the configuration. */
  readonly name: string;
  /** The stable release; `undefined` if only a canary has been published. */
  readonly stable: ReleaseInfo | undefined;
  /** The canary in progress, if any. */
  readonly canary: ReleaseInfo | undefined;
}
