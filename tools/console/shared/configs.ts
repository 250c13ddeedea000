// Requests and responses of the configuration page. They mirror the results of `ConfigReleases`.

export interface ReleaseRow {
  readonly version: number;
  readonly author: string;
  /** ISO 8601. */
  readonly time: string;
  readonly message: string;
  readonly state: "canary" | "released" | "rolledBack";
  readonly reason?: string | undefined;
  readonly restores?: number | undefined;
}

export interface ConfigRow {
  readonly name: string;
  readonly stable?: ReleaseRow | undefined;
  readonly canary?: ReleaseRow | undefined;
}

export interface ConfigList {
  readonly configs: readonly ConfigRow[];
  /** Whether the list covers only the prefixes that the user can read. */
  readonly isPartial: boolean;
}

export interface ConfigInstanceRow {
  readonly id: string;
  readonly labels: { readonly [name: string]: string };
  readonly isCanary: boolean;
  readonly version: number;
  readonly state: "pending" | "baking" | "applied" | "rejected" | "unhealthy";
  readonly reason?: string | undefined;
}

export interface ConfigRollout {
  readonly release: ReleaseRow;
  readonly stage: "canary" | "all";
  readonly verdict: "pending" | "passed" | "failed";
  readonly reason: string;
}

export interface ConfigDetail {
  readonly stable?: ReleaseRow | undefined;
  readonly rollout?: ConfigRollout | undefined;
  readonly instances: readonly ConfigInstanceRow[];
  /** Newest first. */
  readonly history: readonly ReleaseRow[];
  readonly isHistoryTruncated: boolean;
}

export interface ReleaseValues {
  /** Formatted JSON, with secrets masked. */
  readonly text: string;
}

export interface ConfigDiff {
  readonly baseVersion: number;
  /** Secrets are masked. */
  readonly differences: readonly { readonly path: string; readonly before?: unknown; readonly after?: unknown }[];
  /** Why the values would be rejected. */
  readonly issues: readonly ConfigIssueRow[];
  /** Keys that no registered schema describes. */
  readonly warnings?: readonly ConfigIssueRow[] | undefined;
}

/** The top-level prefix of a new configuration, which may also hold plain keys. */
export interface SharedPrefix {
  readonly prefix: string;
  /** One of those keys. Absent if the console could not check the whole prefix. */
  readonly key?: string;
}

/** Response of `POST /configs/preview`. */
export interface Preview extends ConfigDiff {
  /** Present if the user must confirm the name. */
  readonly sharedPrefix?: SharedPrefix | undefined;
}

export interface ConfigIssueRow {
  readonly path: string;
  readonly message: string;
  readonly source?: string | undefined;
}

export interface PreviewRequest {
  readonly name: string;
  /** JSON or YAML. */
  readonly text: string;
  /** The stable version that the user edited; 0 if there was none. */
  readonly baseVersion: number;
  /** Paths to store unencrypted, although they are or look like known secrets. */
  readonly plainText?: readonly string[] | undefined;
  /** Whether the configuration is new. The request fails if its name is taken. */
  readonly create: boolean;
}

export type CanaryRequest =
  | { readonly instances: readonly string[] }
  | { readonly labels: { readonly [name: string]: string } }
  | { readonly percent: number };

export interface PublishRequest extends PreviewRequest {
  /** The newest version at the preview, in any state. Only a later one can be the result of this request. */
  readonly latestVersion: number;
  /** The user has accepted the `sharedPrefix` of the preview. */
  readonly mayShareWithPlainKeys: boolean;
  readonly message: string;
  readonly canary?: CanaryRequest | undefined;
}

export interface PromoteRequest {
  readonly name: string;
  /** The canary that the user saw. */
  readonly version: number;
}

export interface RollbackRequest {
  readonly name: string;
  readonly message: string;
  /** The stable version that the user saw. */
  readonly baseVersion: number;
  /** The version to restore, or else the release in progress to withdraw. */
  readonly target: { readonly to: number } | { readonly version: number };
  /** What becomes of the secrets that have changed since. Without it, such a secret fails the request. */
  readonly secrets?: "keep" | "restore" | undefined;
}
