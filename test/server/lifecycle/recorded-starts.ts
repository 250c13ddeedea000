// What a member does with each combination of files and flags. The first row that matches decides.
//
// `recorded` is what the code decided before it had `planStart`, in the order in which it looked, and is not derived from
// that function. `corrected` takes precedence, and lists the faults among those decisions. A refusal has no reason here:
// if there are several, the member may report any.
import type { StartFiles, StartFlags } from "../../../server/lifecycle/start-plan.ts";

export type Start = StartFiles & StartFlags;
/** A plan's kind, followed by its route, its condition or "interrupted". */
export type Decision = string;
export type Row = readonly [when: Partial<Start>, decision: Decision];

const forced = (rows: readonly Row[]): Row[] =>
  [{ isForced: true }, { hasForceFile: true }].flatMap((request) =>
    rows.map(([when, decision]): Row => [{ ...request, ...when }, decision]),
  );

const knowingCluster = (when: Partial<Start>, decision: Decision): Row[] =>
  [{ hasLocalRejoinFile: true }, { hasRejoinFile: true }, { hasFormerCluster: true }].map((sign) => [
    { ...sign, ...when },
    decision,
  ]);

const plaintext: Row = [{ requiresTls: true, tls: "plaintext" }, "refuse"];
const complete = { hasIdentity: true, hasDirectoryId: true, hasStore: true } as const;
const repairable = { hasLocalRejoinFile: true } as const;
const notForced = { isForced: false, hasForceFile: false, isSettingAside: false } as const;
const withoutRejoinFile = { hasLocalRejoinFile: false, hasRejoinFile: false } as const;
const existing = { clusterState: "existing", hasSnapshot: false } as const;

export const recorded: readonly Row[] = [
  ...forced([
    [{ isSettingAside: true }, "refuse"],
    plaintext,
    [{ ...complete, wal: "usable" }, "force"],
    [{ ...complete, wal: "unreadable" }, "force"],
    [{}, "refuse"],
  ]),
  [{ isSettingAside: true }, "repair interrupted"],
  plaintext,
  [
    {
      ...withoutRejoinFile,
      tls: "managed",
      hasUsedPki: true,
      hasIdentity: false,
      hasDirectoryId: false,
      position: "alone",
      hasJoin: false,
    },
    "refuse",
  ],

  [{ quarantine: "other", hasIdentity: true }, "refuse"],
  [{ wal: "suspect", hasDirectoryId: true, quarantine: "none" }, "refuse"],
  [{ wal: "suspect", hasDirectoryId: true, quarantine: "damage" }, "refuse"],
  [{ ...repairable, quarantine: "damage" }, "repair"],
  [{ ...repairable, quarantine: "none", wal: "lost" }, "repair"],
  [{ ...repairable, quarantine: "none", wal: "usable", hasDirectoryId: true, hasIdentity: false }, "repair"],
  [{ ...repairable, quarantine: "none", wal: "usable", hasDirectoryId: true, hasStore: false }, "repair"],

  [{ hasIdentity: true, hasDirectoryId: true, hasStore: false }, "refuse"],
  [{ hasIdentity: true, quarantine: "none", wal: "usable" }, "resume"],
  [{ hasIdentity: true, quarantine: "none", wal: "unreadable" }, "resume"],
  [{ hasIdentity: true }, "refuse"],

  ...knowingCluster(existing, "join look-up-or-ask"),
  [{ hasJoin: true, ...existing }, "join look-up-or-ask"],
  ...knowingCluster({ hasDirectoryId: true }, "refuse"),
  [{ hasJoin: true, hasDirectoryId: true }, "refuse"],
  ...knowingCluster({}, "join ask"),
  [{ hasJoin: true, hasSetAside: true }, "join ask"],
  [{ hasJoin: true, position: "alone" }, "join ask"],
  [{ hasJoin: true, position: "unlisted" }, "join ask"],
  [{ hasJoin: true, hasSnapshot: true, position: "first" }, "restore unconfirmed"],
  [{ hasJoin: true, hasSnapshot: true }, "join ask-and-confirm"],
  [{ hasJoin: true }, "found unconfirmed"],
  [{ hasSetAside: true, mayHaveFormerPeers: true }, "join listen"],
  [{ hasSetAside: true }, "refuse"],
  [{ hasSnapshot: true }, "restore"],
  [existing, "join look-up"],
  [{ mayHaveFormerPeers: true }, "found dialed"],
  [{}, "found"],
];

const unidentified = { ...notForced, hasIdentity: false } as const;

export const corrected: readonly Row[] = [
  // These founded or joined a cluster, and so replaced a member, before they found that they could not start.
  [{ ...notForced, wal: "suspect" }, "refuse"],
  [{ ...unidentified, quarantine: "other" }, "refuse"],
  [{ ...unidentified, hasLocalRejoinFile: false, quarantine: "damage" }, "refuse"],
  [{ ...unidentified, hasLocalRejoinFile: false, wal: "lost" }, "refuse"],
  // These gave existing data an identity from the flags or from the cluster, which need not be the one that it had.
  [{ ...unidentified, hasLocalRejoinFile: false, hasDirectoryId: true }, "refuse"],
  [{ ...unidentified, hasLocalRejoinFile: false, hasStore: true }, "refuse"],
  [{ ...unidentified, quarantine: "none", wal: "unreadable" }, "refuse"],
  [{ ...unidentified, ...plaintext[0] }, "refuse"],
  [{ ...unidentified, hasStore: true }, "repair"],
];
