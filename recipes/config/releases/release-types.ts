// The public types of configuration releases.
import type { CallOptions, Duration } from "../../../sdk/index.ts";
import type { ConfigIssue } from "../../config/config-error.ts";
import type { ConfigDifference } from "../../config/config-options.ts";
import type { ConfigTree } from "../../config/config-tree.ts";
import type { Authorship } from "../../internal/authorship.ts";

/** Options of {@link ConfigReleases}. */
export interface ConfigReleasesOptions {
  /**
   * Needed to publish new secrets and to compare, validate or reveal stored ones. Each key is 32 bytes in base64 or
   * base64url; see {@link generateEncryptionKey}. The first key encrypts, and all keys decrypt. Default: the
   * comma-separated keys in the environment variable `QUORATECTL_ENCRYPTION_KEYS`, or none.
   */
  readonly encryptionKeys?: readonly string[] | undefined;
  /**
   * A name to record in each release, beside the user of the client's credentials. It is not authenticated. Default: that
   * user, or `<OS user>@<hostname>` if there is none.
   */
  readonly author?: string | undefined;
}

/** An entry of the release history. Only {@link ConfigReleases.history} and {@link listConfigs} verify its `user`. */
export interface ReleaseInfo extends Authorship {
  /** Counts from 1 and is never reused. */
  readonly version: number;
  /** The name that the publisher has stated; see {@link ConfigReleasesOptions.author}. */
  readonly author: string;
  /** When it was published, by the publisher's clock. */
  readonly publishedAt: Date;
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
  /** The values, with secrets in the `secretFormat` that was passed to {@link ConfigReleases.get}. */
  readonly values: ConfigTree;
  /** Paths of the encrypted values. */
  readonly secrets: readonly string[];
}

/** Options of {@link ConfigReleases.diff}. */
export interface DiffOptions extends CallOptions {
  /** The version of this configuration to compare with. Default: the stable release. */
  readonly from?: number | undefined;
  /** Only for another configuration: the version of it to read. Default: its stable release. */
  readonly version?: number | undefined;
  /**
   * Only for another configuration: compares with the values that {@link ConfigReleases.copy} would publish with these
   * options, which may be empty. Default: compares with the other configuration's own values.
   */
  readonly copy?: Pick<CopyOptions, "overrides" | "unset" | "copySecrets"> | undefined;
  /** See {@link PublishOptions.secrets}. With another configuration, it requires `copy`. */
  readonly secrets?: readonly string[] | undefined;
  /** See {@link PublishOptions.plainText}. With another configuration, it requires `copy`. */
  readonly plainText?: readonly string[] | undefined;
  /** See {@link PublishOptions.restoreSecrets}. With another configuration, it requires `copy`. */
  readonly restoreSecrets?: readonly string[] | undefined;
}

/** Result of {@link ConfigReleases.diff}. */
export interface ReleaseDiff {
  /** The version that was compared with, or 0 if there is none. Pass it to {@link PublishOptions.baseVersion}. */
  readonly baseVersion: number;
  /** Only for another configuration: the version of it that was read. Pass it to {@link CopyOptions.version}. */
  readonly version?: number | undefined;
  /** The changed values, with secrets masked. `before` or `after` is `undefined` for an added or removed value. */
  readonly differences: readonly ConfigDifference[];
  /** Why the new values could not be published. */
  readonly issues: readonly ConfigIssue[];
  /** Values that no registered schema describes, or secrets that could not be compared. Omitted if there are none. */
  readonly warnings?: readonly ConfigIssue[] | undefined;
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

/** Options of every call that can wait for a rollout. */
export interface RolloutOptions extends CallOptions {
  /** Called with the status when the wait starts and whenever it changes. */
  readonly onProgress?: ((status: ReleaseStatus) => void) | undefined;
}

/** Options of {@link ConfigReleases.publish}, {@link ConfigReleases.set} and {@link ConfigReleases.unset}. */
export interface PublishOptions extends RolloutOptions {
  /** Describes the change. Default: empty. */
  readonly message?: string | undefined;
  /** Fails with `CONFLICT` unless this is the stable version; 0 means none. Default: the version that the call reads. */
  readonly baseVersion?: number | undefined;
  /**
   * Paths to encrypt, such as `db.password` or `services.*.token`. Each must match a value. The configuration
   * remembers them, and encrypts them in every later release, like the `secrets` of applications that have encryption
   * keys. The value `"***"` keeps the stored secret.
   */
  readonly secrets?: readonly string[] | undefined;
  /**
   * Paths to store unencrypted although they are, or look like, known secrets. The configuration forgets that they
   * were secret. Nothing else has this effect, including `force`. Default: none.
   */
  readonly plainText?: readonly string[] | undefined;
  /**
   * Secrets that may return to a value which a later release has replaced. Any other such secret fails the call, even
   * with `force`, because it usually comes from a stale file. Default: none.
   */
  readonly restoreSecrets?: readonly string[] | undefined;
  /**
   * If `false`, the call fails with `NOT_FOUND` unless the configuration has a release or an application has registered
   * for it. Use it for names that a person types. Default: `true`.
   */
  readonly create?: boolean | undefined;
  /** Releases to these instances only, until the release is promoted. Default: all instances at once. */
  readonly canary?: CanarySelector | undefined;
  /** How long each instance must run the release before it passes. Default: `"15s"` for a canary, otherwise 0. */
  readonly bakeTime?: Duration | undefined;
  /**
   * Waits for the instances, and rolls the release back if one of them fails, as described for
   * {@link ConfigReleases.finish}. Without it, the release is still rolled back if a running instance rejects it or turns
   * unhealthy during `bakeTime`, but not if instances crash. Default: `false`.
   */
  readonly wait?: boolean | undefined;
  /**
   * Whether the wait promotes a canary that has passed. If `false`, the wait ends as soon as the canaries have applied
   * the release. Requires `wait`. Default: `true`.
   */
  readonly autoPromote?: boolean | undefined;
  /** Skips validation against the applications' schemas and encryption keys. Default: `false`. */
  readonly force?: boolean | undefined;
  /** Number of releases to keep, from 2 to 1,000. It is stored and applies to later releases too. Initially 100. */
  readonly maxHistory?: number | undefined;
}

/** Options of {@link ConfigReleases.copy}. */
export interface CopyOptions extends PublishOptions {
  /** The version of the other configuration to copy. Default: its stable release. */
  readonly version?: number | undefined;
  /**
   * Values that replace the copied ones: objects are merged, and anything else, including `null`, replaces the value.
   * `"***"` keeps a secret that only this configuration has. A path that the source lacks counts as misspelled, unless a
   * registered schema names it or this configuration already has it. Default: none.
   */
  readonly overrides?: ConfigTree | undefined;
  /** Paths of the source that are not copied. Each must have a value. Default: none. */
  readonly unset?: readonly string[] | undefined;
  /**
   * Secrets to copy, such as `license.key`, or `*` for all. They are decrypted with the `encryptionKeys` of the other
   * configuration and encrypted with those of this one. Each path must match a secret. Default: none.
   */
  readonly copySecrets?: readonly string[] | undefined;
}

/** Options of {@link ConfigReleases.rollback}. */
export interface RollbackOptions extends RolloutOptions {
  /** The version whose values to restore. Default: withdraw the canary, or else restore the previous stable release. */
  readonly to?: number | undefined;
  /**
   * The version to roll back. The call fails with `CONFLICT` unless it is the canary or, without one, the stable
   * release. Default: the version that the call reads.
   */
  readonly version?: number | undefined;
  /** Describes the rollback in the history. Default: names the author. */
  readonly message?: string | undefined;
  /** Skips validation, and allows restoring a release that was rolled back. Default: `false`. */
  readonly force?: boolean | undefined;
  /** See {@link PublishOptions.plainText}. Otherwise, what has become a secret since the release is encrypted. */
  readonly plainText?: readonly string[] | undefined;
  /**
   * Secrets that keep their present value, or stay removed; `*` for all. Every secret that has changed since the release
   * must be here or in `restoreSecrets`. Without `encryptionKeys`, a new key counts as a change. Default: none.
   */
  readonly keepSecrets?: readonly string[] | undefined;
  /** Secrets that return to their value in the release; `*` for all. It overrides `keepSecrets`. Default: none. */
  readonly restoreSecrets?: readonly string[] | undefined;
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
  readonly state: "released" | "canary" | "rolledBack" | "unchanged";
  /** The release that `state` describes. */
  readonly version: number;
  /** The stable version after the call; 0 if there is none. */
  readonly stableVersion: number;
  /** Why the release was rolled back. */
  readonly reason?: string | undefined;
  /** Set if a `rollback`, or an `unchanged` `publish`, waited and instances reject the stable release: which, and why. */
  readonly rejection?: string | undefined;
  /** Values that no registered schema describes. Omitted if there are none, and with `force`. */
  readonly warnings?: readonly ConfigIssue[] | undefined;
}

/** Result of {@link ConfigReleases.status}. */
export interface ReleaseStatus {
  /** Name of the configuration. */
  readonly name: string;
  /** The release of all instances except canaries; `undefined` before the first. */
  readonly stable: ReleaseInfo | undefined;
  /** The unfinished rollout, if any. Its publisher may or may not be running. */
  readonly rollout:
    | {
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
    | undefined;
  /** The running instances of the application, sorted by ID, and then any that are starting with the canary. */
  readonly instances: readonly {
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
  }[];
  /** One sentence that describes the state. */
  readonly summary: string;
}
