// The keys and records of a configuration with releases. Publishers write everything except `reports/`, which is the
// only range that applications write.

import { parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { type Codec, InvalidArgumentError } from "../../../sdk/index.ts";
import { type ConfigTree, isTree, type Path } from "../../config/config-tree.ts";
import { type Authorship, statedUser } from "../../internal/authorship.ts";
import type { CanarySelector, ReleaseInfo } from "./release-types.ts";

export const format = "quorate.config/1";
export const currentSuffix = "/current";

export class ReleaseKeys {
  readonly name: string;
  readonly prefix: string;
  /** A {@link Current}: the only key that instances always watch. */
  readonly current: string;
  /** An immutable {@link StoredRelease} per version. */
  readonly releases: string;
  /** A {@link HistoryEntry} per version, so that listing the history does not read the values. */
  readonly history: string;
  /** A {@link SecretRecord}. */
  readonly secrets: string;
  /** A leased {@link Report} per process. */
  readonly instances: string;
  /** Leased markers that keep the delayed writes of a closed instance from recreating its report. */
  readonly closed: string;
  /** {@link Requirements} by their hash. They are not leased, because many instances share them. */
  readonly schemas: string;
  /** What must outlive an instance during a rollout; see {@link failure}, {@link departures} and {@link joins}. */
  readonly verdicts: string;

  constructor(name: string) {
    if (typeof name !== "string" || name === "" || name.endsWith("/")) {
      throw new InvalidArgumentError(
        "invalid configuration name: expected a non-empty string without a trailing slash",
      );
    }
    this.name = name;
    this.prefix = `${name}/`;
    this.current = name + currentSuffix;
    this.releases = `${name}/releases/`;
    this.history = `${name}/history/`;
    this.secrets = `${name}/known-secrets`;
    this.instances = `${name}/reports/instances/`;
    this.closed = `${name}/reports/closed/`;
    this.schemas = `${name}/reports/schemas/`;
    this.verdicts = `${name}/reports/verdicts/`;
  }

  /**
   * Holds a text that explains the first failure of a release. Promotion requires this key to be missing. For the
   * {@link revocableVersion}, writing it is the rollback.
   */
  failure(version: number): string {
    return versionKey(this.verdicts, version);
  }

  /**
   * Like {@link failure}, for an instance that has passed the release or started after it. Only a publisher that follows
   * the rollout acts on it.
   */
  lateFailure(version: number): string {
    return `${this.failure(version)}/late`;
  }

  /**
   * Prefix of the IDs of canaries that shut down gracefully. Any other canary that disappears has failed. In a rollout
   * to all instances they share the ID {@link anyInstance}, so that an abandoned rollout does not accumulate keys.
   */
  departures(version: number): string {
    return `${this.failure(version)}/left/`;
  }

  /** Prefix of the IDs of instances that have joined the canary by their labels. They count like the listed ones. */
  joins(version: number): string {
    return `${this.failure(version)}/joined/`;
  }

  /** Prefix of the leased {@link Report}s that stand in for joined processes until they have written their own. */
  placeholders(version: number): string {
    return `${this.failure(version)}/starting/`;
  }
}

/** No instance has the empty ID. */
export const anyInstance = "";

/** Pads the version, so that keys sort by it. */
export const versionKey = (prefix: string, version: number): string => prefix + String(version).padStart(10, "0");

/** The stored form of a `ReleaseInfo`. */
export interface HistoryEntry extends Omit<ReleaseInfo, "publishedAt" | "isUserVerified"> {
  /** ISO 8601. */
  readonly time: string;
}

export interface StoredRelease extends Omit<HistoryEntry, "state" | "reason"> {
  /** Unique, so that a publisher recognizes its own write after a lost response. */
  readonly id: string;
  /** The version that a rollback of this release restores; 0 if there is none. */
  readonly previous: number;
  /** Secrets are encrypted. */
  readonly values: ConfigTree;
  /** Secret paths that are not encrypted in `values`. They help to rebuild a deleted {@link SecretRecord}. */
  readonly secretPatterns?: readonly string[] | undefined;
}

/** What a starting instance needs of a release that preceded the stable one. */
export type EarlierRelease = Pick<StoredRelease, "version" | "previous" | "values">;

/** What has ever been a secret. It outlives rollbacks and the history, and only `plainText` removes from it. */
export interface SecretRecord {
  /** The last version that it covers. */
  readonly version: number;
  readonly patterns: readonly string[];
  /** Newest first. A path has an entry for each of its last values. */
  readonly secrets: readonly KnownSecret[];
}

export interface KnownSecret {
  readonly path: Path;
  /** The last release that had it. */
  readonly version: number;
  /** The first release that had it. Default: `version`. */
  readonly since?: number | undefined;
  /** Encrypted. Omitted if the record would be too large. */
  readonly value?: unknown;
}

export interface Canary {
  readonly release: StoredRelease;
  readonly selector: CanarySelector;
  /** It was published without validation, so promotion skips that too. */
  readonly isForced: boolean;
  /** Only publishers add to it, so that they know every instance whose verdict they must await. */
  readonly instances: readonly string[];
  /** An instance that has one of these sets of labels may join; see {@link ReleaseKeys.joins}. */
  readonly joinLabels?: readonly Report["labels"][] | undefined;
  /** The versions that promotion keeps in {@link Current.earlier}. Choosing them takes keys, which a promoter may lack. */
  readonly earlierVersions?: readonly number[] | undefined;
  /** The {@link Undo.oldSecrets} after promotion. */
  readonly oldSecrets?: readonly Path[] | undefined;
}

/** What instances and publishers need to roll the stable release `version` back without a write to `current`. */
export interface Undo {
  readonly version: number;
  readonly bakeTimeMs: number;
  /** The release to return to, if there is one. {@link Current.earlier} has its values. */
  readonly previous?: Omit<StoredRelease, "values"> | undefined;
  /** The secrets of `previous` that this release changes or removes. Only a publisher knows those that are just masked. */
  readonly oldSecrets?: readonly Path[] | undefined;
  /** Set if `previous` was replaced before the instances had passed it, so that it can still fail too. */
  readonly next?: Undo | undefined;
}

/** Holds whole releases, so that one watch event carries everything an instance needs and it cannot see a mix. */
export interface Current {
  readonly format: typeof format;
  readonly stable?: StoredRelease | undefined;
  readonly canary?: Canary | undefined;
  /** Set until the rollout of the canary, or else of the stable release, is finished. */
  readonly rollout?: { readonly version: number; readonly bakeTimeMs: number } | undefined;
  /** Set if a failure rolls the stable release back, even without a publisher. */
  readonly undo?: Undo | undefined;
  /**
   * Releases for a starting instance that rejects the stable one, newest first: its role can read no other key. They
   * apply only while `of` is the stable version.
   */
  readonly earlier?: { readonly of: number; readonly releases: readonly EarlierRelease[] } | undefined;
  readonly maxHistory: number;
  /** The number of instances at the time of writing, by which they spread out their reports. */
  readonly instanceCount: number;
}

export const emptyCurrent: Current = { format, maxHistory: 100, instanceCount: 0 };

export interface Report {
  readonly id: string;
  readonly labels: { readonly [name: string]: string };
  /** Hash of the instance's {@link Requirements}. */
  readonly schema: string;
  readonly hasSchema: boolean;
  /** The version in effect. */
  readonly version: number;
  /** `false` until that version has run for the bake time of its rollout. */
  readonly isBaked: boolean;
  readonly rejected?: { readonly version: number; readonly reason: string } | undefined;
  /** Why the health check fails. */
  readonly unhealthy?: string | undefined;
}

/** What an application requires of a release. */
export interface Requirements {
  readonly jsonSchema?: object | undefined;
  /** Paths that sources with lower and with higher precedence set. Their values are not disclosed. */
  readonly below: readonly Path[];
  readonly above: readonly Path[];
  /** Patterns of secret paths. */
  readonly secrets: readonly string[];
  readonly keyIds: readonly string[];
}

const decoder = new TextDecoder();

/** Decodes a malformed record to `undefined`, so that one bad key does not fail the read of a range. */
const record = <T>(isValid: (value: ConfigTree) => boolean): Codec<T | undefined, never> => ({
  name: "configuration record",
  encode: () => new Uint8Array(0),
  decode(bytes) {
    let value: unknown;
    try {
      value = parseLimitedJson(decoder.decode(bytes));
    } catch {
      return undefined;
    }
    return isTree(value) && isValid(value) ? (value as T) : undefined;
  },
});

const isString = (value: unknown): boolean => typeof value === "string";
const isStrings = (value: unknown): boolean => Array.isArray(value) && value.every(isString);
const isPaths = (value: unknown): boolean => Array.isArray(value) && value.every(isStrings);
const isVersioned = (value: unknown): value is ConfigTree => isTree(value) && Number.isSafeInteger(value["version"]);
const isRelease = (value: unknown): boolean =>
  isVersioned(value) && isTree(value["values"]) && isStrings(value["secretPatterns"] ?? []);

const isEarlier = (value: unknown): boolean =>
  isTree(value) && Array.isArray(value["releases"]) && value["releases"].every(isRelease);
const isCanary = (value: unknown): boolean => {
  if (!isTree(value)) return false;
  const { release, instances, joinLabels = [], oldSecrets = [] } = value;
  const hasValidLabels = Array.isArray(joinLabels) && joinLabels.every(isTree);
  return isRelease(release) && isStrings(instances) && hasValidLabels && isPaths(oldSecrets);
};
const isKnownSecret = (value: unknown): boolean => isVersioned(value) && isStrings(value["path"]);

export const codecs = {
  current: record<Current>(
    ({ format: found, stable, canary, rollout, undo, earlier }) =>
      found === format &&
      (stable === undefined || isRelease(stable)) &&
      (earlier === undefined || isEarlier(earlier)) &&
      (rollout === undefined || isVersioned(rollout)) &&
      (undo === undefined || (isVersioned(undo) && isPaths(undo["oldSecrets"] ?? []))) &&
      (canary === undefined || isCanary(canary)),
  ),
  release: record<StoredRelease>(isRelease),
  secrets: record<SecretRecord>(
    (value) =>
      isVersioned(value) &&
      isStrings(value["patterns"]) &&
      Array.isArray(value["secrets"]) &&
      value["secrets"].every(isKnownSecret),
  ),
  history: record<HistoryEntry>(isVersioned),
  report: record<Report>(
    (value) =>
      isVersioned(value) &&
      [value["id"], value["schema"], value["unhealthy"] ?? ""].every(isString) &&
      isTree(value["labels"]) &&
      isStrings(Object.values(value["labels"])) &&
      (value["rejected"] === undefined || (isVersioned(value["rejected"]) && isString(value["rejected"]["reason"]))),
  ),
  requirements: record<Requirements>(
    ({ below, above, secrets, keyIds }) => isPaths(below) && isPaths(above) && isStrings(secrets) && isStrings(keyIds),
  ),
} as const;

/** Applications write these values, so invalid UTF-8 must not fail the read. */
export const lenientText: Codec<string, never> = {
  ...codecs.history,
  decode: (bytes) => Buffer.from(bytes).toString(),
};

/** Returns the release that the instance should run. */
export const releaseFor = ({ stable, canary }: Current, instance: string): StoredRelease | undefined =>
  canary?.instances.includes(instance) ? canary.release : stable;

/** Returns `current` with the joined instances `ids` among its canaries. */
export const withJoined = (current: Current, ids: readonly string[]): Current =>
  current.canary === undefined
    ? current
    : { ...current, canary: { ...current.canary, instances: [...new Set([...current.canary.instances, ...ids])] } };

export const hasLabels = (labels: Report["labels"], wanted: Report["labels"]): boolean =>
  Object.entries(wanted).every(([name, value]) => labels[name] === value);

/** Returns the releases that `current` holds from before its stable one, newest first. */
export const earlierOf = ({ stable, earlier }: Current): readonly EarlierRelease[] =>
  earlier !== undefined && earlier.of === stable?.version ? earlier.releases : [];

/** Returns `undefined` if the `replaced` release is not among `earlier`, so that only a publisher has it. */
export function undoFor(
  rollout: { readonly version: number; readonly bakeTimeMs: number },
  replaced: StoredRelease | undefined,
  earlier: readonly EarlierRelease[],
  oldSecrets: readonly Path[],
): Undo | undefined {
  if (replaced === undefined) return rollout;
  const { values: _, ...previous } = replaced;
  return earlier.some(({ version }) => version === previous.version) ? { ...rollout, previous, oldSecrets } : undefined;
}

/** Returns the part of `undo` whose releases are among `earlier`. */
export function retainedUndo(undo: Undo | undefined, earlier: readonly EarlierRelease[]): Undo | undefined {
  if (undo?.previous === undefined) return undo;
  const isRetained = earlier.some(({ version }) => version === undo.previous?.version);
  return isRetained ? { ...undo, next: retainedUndo(undo.next, earlier) } : undefined;
}

/** Returns the version that counts as rolled back once its {@link ReleaseKeys.failure} key exists. */
export const revocableVersion = ({ stable, canary, undo }: Current): number | undefined =>
  canary?.release.version ?? (undo?.version === stable?.version ? undo?.version : undefined);

/** Returns `current` as it applies after its {@link revocableVersion} has failed. */
export function withoutFailed(current: Current): Current {
  const settled = { ...current, canary: undefined, rollout: undefined, undo: undefined };
  if (current.canary !== undefined) return settled;
  const [previous, held] = [current.undo?.previous, earlierOf(current)];
  const values = held.find(({ version }) => version === previous?.version)?.values;
  if (previous === undefined || values === undefined) return { ...settled, stable: undefined, earlier: undefined };
  const releases = held.filter(({ version }) => version <= previous.previous);
  const earlier = { of: previous.version, releases };
  return { ...settled, stable: { ...previous, values }, earlier, undo: current.undo?.next };
}

export function historyEntryOf(release: StoredRelease, state: ReleaseInfo["state"], reason?: string): HistoryEntry {
  const { version, author, user, time, message, restores } = release;
  return {
    version,
    author,
    ...statedUser(user),
    time,
    message,
    state,
    ...(reason && { reason }),
    ...(restores !== undefined && { restores }),
  };
}

export function infoOf({ time, user, isUserVerified: _, ...entry }: HistoryEntry & Authorship): ReleaseInfo {
  return { ...entry, ...statedUser(user), publishedAt: new Date(time) };
}

/** The range of the version keys under a prefix. It excludes the keys of a nested configuration, such as `NAME/history`. */
export const versionRange = (prefix: string) => ({ from: `${prefix}0`, to: `${prefix}:` });
