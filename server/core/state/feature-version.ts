// The cluster feature version: which log entry kinds, peer messages and stored formats members may use. It is part of the
// replicated state and never decreases. "Adding a feature version" in DESIGN.md has the rules.
//
//   1  the state of a new cluster, until its leader has raised the version
//   2  the `feature-version` entry and its row in `meta`
//   3  the `setting` entry and its rows in `meta`
//      the `quota-set` and `quota-count` entries, their rows in `meta`, and the rejection of writes that exceed a quota
//      stamped entries (formats 3 and 4 in command-codec.ts) and the revision log's rows in `meta`
//   4  the owners of leases, and the revocation of credentials
import type { Command } from "./command.ts";

/** Inclusive range of feature versions. */
export interface FeatureVersionRange {
  readonly min: number;
  readonly max: number;
}

/** The feature versions that this build can run at. */
export const supportedFeatureVersions: FeatureVersionRange = { min: 1, max: 4 };

/** The feature versions that a member accepts when it is started with `--max-feature-version`. */
export function acceptedFeatureVersions({
  maxFeatureVersion = Number.POSITIVE_INFINITY,
}: {
  readonly maxFeatureVersion?: number;
}): FeatureVersionRange {
  return { ...supportedFeatureVersions, max: Math.min(supportedFeatureVersions.max, maxFeatureVersion) };
}

/** The version from which proposals have a stamp, and revisions therefore have metadata. */
export const stampFeatureVersion = 3;

/** The version from which a lease is owned by the user that grants it. */
export const leaseOwnerFeatureVersion = 4;

/** The version from which every member enforces the revocations of client certificates. */
export const revocationFeatureVersion = 4;

/** The version of a state, data directory or peer that does not report one. */
export const initialFeatureVersion = 1;

/** The feature version that the cluster must have reached before a command of each kind is proposed. */
export const requiredFeatureVersions: { readonly [K in Command["kind"]]: number } = {
  put: 1,
  "delete-range": 1,
  txn: 1,
  compact: 1,
  "lease-grant": 1,
  "lease-revoke": 1,
  "lease-checkpoint": 1,
  "member-publish": 1,
  alarm: 1,
  "member-add": 1,
  "member-remove": 1,
  "member-update": 1,
  "member-promote": 1,
  "history-begin": 1,
  "auth-enable": 1,
  "auth-disable": 1,
  "user-add": 1,
  "user-delete": 1,
  "user-change-password": 1,
  "user-grant-role": 1,
  "user-revoke-role": 1,
  "role-add": 1,
  "role-delete": 1,
  "role-grant-permission": 1,
  "role-revoke-permission": 1,
  login: 1,
  downgrade: 1,
  setting: 3,
  "quota-set": 3,
  "quota-count": 3,
  // Exception: this entry is needed to leave version 1. It is proposed only when every member supports version 2 or
  // later.
  "feature-version": 1,
  // Exception: only the sole member of a forced cluster applies this entry. Those that join it start from a snapshot.
  "revision-bump": 1,
};

/** This member cannot run at the feature version of its cluster or data directory. The message includes the remedy. */
export class FeatureVersionError extends Error {
  override readonly name = "FeatureVersionError";
}

/**
 * @param action What fails, such as "join the cluster".
 * @param range What this member supports, after `--max-feature-version`.
 * @throws FeatureVersionError if `version` is outside `range`.
 */
export function checkFeatureVersion(action: string, version: number, range = supportedFeatureVersions): void {
  if (version >= range.min && version <= range.max) return;
  const fail = (cause: string): FeatureVersionError =>
    new FeatureVersionError(`failed to ${action}: it is at feature version ${version}, but ${cause}`);
  if (version < range.min) {
    throw fail(`this build requires at least ${range.min}. Upgrade to a release that supports both versions first.`);
  }
  if (version <= supportedFeatureVersions.max) {
    throw fail(`--max-feature-version is ${range.max}. Remove the flag; a feature version cannot be lowered.`);
  }
  throw fail(
    `this build supports at most ${supportedFeatureVersions.max}. Start a newer release; ` +
      "going back to this one requires restoring a snapshot.",
  );
}

/**
 * Returns the feature version of a state or log entry. It has no lower bound, since every new state begins at the initial version.
 * @throws FeatureVersionError if it is too high for this build.
 */
export function checkApplicable(version: number): number {
  if (version > supportedFeatureVersions.max) checkFeatureVersion("load the cluster state", version);
  return version;
}
