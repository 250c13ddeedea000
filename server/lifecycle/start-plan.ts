// Decides how a member starts, from its files and its flags alone. start.ts carries out the result.
//
// Invariants:
// 1. A member that has had data, or has any other sign of a cluster, never founds or restores one.
// 2. A member with --join founds or restores only once all other initial members confirm that no cluster exists.
// 3. A member resumes only with all its files, and outside a quarantine.
// 4. A member joins only from an empty directory, so that no data is used under a second ID.
// 5. Only a repair moves data. It needs the rejoin file in the member directory, and never touches a WAL that may be
//    another member's or the data of a superseded cluster.
// 6. A member is forced only on request, and only with all its files. A forced start does nothing else.
// 7. Data that was used with managed certificates is never served in plaintext.

/** What a member finds on its disks. lib/data-files.ts describes the files. */
export interface StartFiles {
  readonly hasIdentity: boolean;
  readonly hasStore: boolean;
  /** Whether the member has run on this directory. */
  readonly hasDirectoryId: boolean;
  /**
   * - `usable`: the member's own WAL, or none before it has acknowledged an entry.
   * - `lost`: the WAL, or a file that ties it to the member, is missing.
   * - `suspect`: the WAL may be elsewhere, or the WAL directory has another one.
   * - `unreadable`: a file that ties the WAL to the member is corrupt. Opening the data records that as damage.
   */
  readonly wal: "usable" | "lost" | "suspect" | "unreadable";
  /** `other` is a superseded cluster, or a reason that cannot be read. */
  readonly quarantine: "none" | "damage" | "other";
  readonly isSettingAside: boolean;
  readonly hasSetAside: boolean;
  /** An unreadable rejoin file counts, here and in the next field. */
  readonly hasLocalRejoinFile: boolean;
  readonly hasRejoinFile: boolean;
  readonly hasFormerCluster: boolean;
  readonly hasForceFile: boolean;
  readonly requiresTls: boolean;
  /** Whether a member has served with the PKI directory. */
  readonly hasUsedPki: boolean;
}

export interface StartFlags {
  readonly hasJoin: boolean;
  /** This member's position in `--initial-cluster`. */
  readonly position: "alone" | "first" | "later" | "unlisted";
  readonly clusterState: "new" | "existing";
  readonly hasSnapshot: boolean;
  readonly isForced: boolean;
  /** Whether the flags would found a single member that other machines can dial. */
  readonly mayHaveFormerPeers: boolean;
  /** `plaintext` if any client or peer URL is. `init` is `managed` with the permission to create a cluster. */
  readonly tls: "plaintext" | "unmanaged" | "managed" | "init";
}

export type Loss = "lost-identity" | "lost-store" | "lost-wal";

export type Refusal =
  | Loss
  | "suspect-wal"
  | "quarantined"
  | "force-unfinished"
  | "force-without-data"
  | "tls-required"
  | "pki-without-data"
  | "set-aside-without-cluster";

/**
 * - `ask`: asks the leader for a new ID.
 * - `ask-and-confirm`: also confirms to the first initial member that this one has no data, so that it may restore.
 * - `look-up`: takes the ID that `member add` has created for its peer URLs.
 * - `look-up-or-ask`: does that only if that ID has never been used.
 * - `listen`: waits for former peers to dial it, and fails if none does.
 */
export type JoinRoute = "ask" | "ask-and-confirm" | "look-up" | "look-up-or-ask" | "listen";

/** With `unless`, the member first looks for a cluster in that way, and joins the one that it finds. */
export type StartPlan =
  | { readonly kind: "resume" }
  | { readonly kind: "found"; readonly unless?: "dialed" | "unconfirmed" }
  | { readonly kind: "join"; readonly route: JoinRoute }
  | { readonly kind: "repair"; readonly cause: Loss | "quarantined" }
  | { readonly kind: "repair"; readonly cause: "interrupted" }
  | { readonly kind: "restore"; readonly unless?: "unconfirmed" }
  | { readonly kind: "force" }
  | { readonly kind: "refuse"; readonly reason: Refusal };

const refuse = (reason: Refusal): StartPlan => ({ kind: "refuse", reason });
const joinBy = (route: JoinRoute): StartPlan => ({ kind: "join", route });

/** The first rule that applies decides. */
export function planStart(files: StartFiles, flags: StartFlags): StartPlan {
  const isForced = flags.isForced || files.hasForceFile;
  // The data is in two places, so the other files mean nothing yet.
  if (files.isSettingAside) return isForced ? refuse("force-unfinished") : { kind: "repair", cause: "interrupted" };
  if (isForced && !(files.hasIdentity && files.hasDirectoryId)) return refuse("force-without-data");
  if (files.requiresTls && flags.tls === "plaintext") return refuse("tls-required");
  if (files.quarantine === "other" && !isForced) return refuse("quarantined");
  if (files.wal === "suspect") return refuse("suspect-wal");

  const loss = lossOf(files);
  // An operator who forces a new cluster has chosen this member's data, so it stays in place.
  if (isForced) return loss === undefined ? { kind: "force" } : refuse(loss);
  const damage = loss ?? (files.quarantine === "damage" ? "quarantined" : undefined);
  if (damage === undefined) return files.hasIdentity ? { kind: "resume" } : planWithoutData(files, flags);
  // A WAL of unknown ownership is moved only on a recorded verdict.
  const canRepair = files.hasLocalRejoinFile && (files.wal !== "unreadable" || files.quarantine === "damage");
  return canRepair ? { kind: "repair", cause: damage } : refuse(damage);
}

/** A first start writes the identity, the store, the directory ID and the WAL in that order, so each implies the earlier ones. */
function lossOf({ hasIdentity, hasStore, hasDirectoryId, wal }: StartFiles): Loss | undefined {
  if (wal === "lost") return "lost-wal";
  if (!hasIdentity && (hasStore || hasDirectoryId)) return "lost-identity";
  return hasDirectoryId && !hasStore ? "lost-store" : undefined;
}

function planWithoutData(files: StartFiles, flags: StartFlags): StartPlan {
  const hasRejoinFile = files.hasLocalRejoinFile || files.hasRejoinFile;
  const hasLostPkiData = flags.tls === "managed" && files.hasUsedPki && flags.position === "alone";
  if (hasLostPkiData && !flags.hasJoin && !hasRejoinFile) return refuse("pki-without-data");

  const knowsCluster = hasRejoinFile || files.hasFormerCluster;
  if (!flags.hasJoin && !knowsCluster) return planFromFlags(files, flags);
  if (flags.clusterState === "existing" && !flags.hasSnapshot) return joinBy("look-up-or-ask");
  const isInitialMember = flags.position === "first" || flags.position === "later";
  if (knowsCluster || files.hasSetAside || !isInitialMember) return joinBy("ask");
  // Every initial member has --join, so the flags cannot tell a new cluster from a wiped member.
  if (!flags.hasSnapshot) return { kind: "found", unless: "unconfirmed" };
  return flags.position === "first" ? { kind: "restore", unless: "unconfirmed" } : joinBy("ask-and-confirm");
}

/** For a member that has nobody to ask. */
function planFromFlags({ hasSetAside }: StartFiles, flags: StartFlags): StartPlan {
  // A new cluster would delete that data, which may be the last copy.
  if (hasSetAside) return flags.mayHaveFormerPeers ? joinBy("listen") : refuse("set-aside-without-cluster");
  if (flags.hasSnapshot) return { kind: "restore" };
  if (flags.clusterState === "existing") return joinBy("look-up");
  return flags.mayHaveFormerPeers ? { kind: "found", unless: "dialed" } : { kind: "found" };
}
