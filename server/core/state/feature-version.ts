// The cluster feature version: which log entry kinds, peer messages and stored formats members may use. It is part of the
// replicated state and never decreases. "Adding a feature version" in DESIGN.md has the rules.
//
//   1  the state of a new cluster, until its first member is about to serve
//   2  the `feature-version` entry and its row in `meta`
//   3  the `setting` entry and its rows in `meta`
//      the `quota-set` and `quota-count` entries, their rows in `meta`, and the rejection of writes that exceed a quota
//      stamped entries (formats 3 and 4 in command-codec.ts) and the revision log's rows in `meta`
//   4  the owners of leases, and the revocation of credentials
//
// Peers must support the minimum, so what the versions up to it added is used without a check. Stored data has no minimum:
// it is replayed by the rules of its version, and then raised (server/member/feature-version-monitor.ts).
import type { Command } from "./command.ts";

/** Inclusive range of feature versions. */
export interface FeatureVersionRange {
  readonly min: number;
  readonly max: number;
}

/** The feature versions at which this build serves clients. */
export const supportedFeatureVersions: FeatureVersionRange = { min: 4, max: 4 };

/** The feature versions that a member accepts when it is started with `--max-feature-version`. */
export function acceptedFeatureVersions({
  maxFeatureVersion = Number.POSITIVE_INFINITY,
}: {
  readonly maxFeatureVersion?: number;
}): FeatureVersionRange {
  return { ...supportedFeatureVersions, max: Math.min(supportedFeatureVersions.max, maxFeatureVersion) };
}

/** The version from which a lease is owned by the user that grants it. Replay needs it. */
export const leaseOwnerFeatureVersion = 4;

/** The version of a state, data directory or snapshot that does not record one. */
export const initialFeatureVersion = 1;

/** The entry kinds that need more than the minimum, with the version that the cluster must reach before one is proposed. */
export const requiredFeatureVersions: { readonly [K in Command["kind"]]?: number } = {};

/** This member cannot run at the feature version of its cluster or data directory. The message includes the remedy. */
export class FeatureVersionError extends Error {
  override readonly name = "FeatureVersionError";
}

/**
 * Checks the version of stored data or of a cluster. There is no lower bound, because a member raises a lower version.
 *
 * @param action What fails, such as "join the cluster".
 * @param range What this member supports, after `--max-feature-version`.
 * @throws FeatureVersionError if `version` is above `range`.
 */
export function checkFeatureVersion(action: string, version: number, range = supportedFeatureVersions): void {
  if (version <= range.max) return;
  const fail = (cause: string): FeatureVersionError =>
    new FeatureVersionError(`failed to ${action}: it is at feature version ${version}, but ${cause}`);
  if (version <= supportedFeatureVersions.max) {
    throw fail(`--max-feature-version is ${range.max}. Remove the flag; a feature version cannot be lowered.`);
  }
  throw fail(
    `this build supports at most ${supportedFeatureVersions.max}. Start a newer release; ` +
      "going back to this one requires restoring a snapshot.",
  );
}

/**
 * A joining member must not raise a running cluster to the minimum, because that would stop the members that hold it back.
 * @throws FeatureVersionError if `version` is outside `range`.
 */
export function checkJoinable(version: number, range: FeatureVersionRange): void {
  checkFeatureVersion("join the cluster", version, range);
  if (version >= range.min) return;
  throw new FeatureVersionError(
    `failed to join the cluster: it is at feature version ${version}, but this build requires at least ${range.min}. ` +
      "Upgrade its members first; see docs/operations/upgrading.md.",
  );
}

/**
 * Returns the feature version of a state or log entry.
 * @throws FeatureVersionError if it is too high for this build.
 */
export function checkApplicable(version: number): number {
  checkFeatureVersion("load the cluster state", version);
  return version;
}
