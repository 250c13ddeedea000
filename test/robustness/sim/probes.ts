// Coverage probes count the rare situations in which bugs are likely. A large run fails if any probe is never hit.

/** Probe descriptions by name. */
export const probes = {
  "leader changed": "A different member became the leader.",
  "leader changed with a txn in flight": "The leader changed while a transaction was pending.",
  "two leaders at once": "A deposed leader had not yet learned of its successor.",
  "a replaced leader woke up apart": "A paused leader was replaced and resumed in a partition.",
  "forwarded proposal": "A proposal reached the leader through another member.",
  "proposal made again": "A proposal was resent to a new leader.",
  "request timed out": "A request reached the server's timeout.",
  "installed snapshot": "A snapshot replaced a member's state.",
  "snapshot installed while applying": "A snapshot was installed while committed entries were unapplied.",
  "snapshot while a flush is running": "A snapshot arrived during a flush.",
  "two snapshots in one life": "A member installed a second snapshot.",
  "applying waited for the store": "Unflushed data blocked apply.",
  "crash between commit and apply": "A member crashed with durable committed entries that it had not applied.",
  "crash during snapshot installation":
    "A member crashed after receiving a snapshot and before recording it in the WAL.",
  "snapshot installation finished at start": "Startup found a WAL that begins with a snapshot, and an older store.",
  "snapshot damaged on its way": "A snapshot was corrupted in transit.",
  "torn write recovered": "Startup found a torn write at the end of the WAL.",
  "crash in the middle of a write": "A member crashed during a disk write.",
  "flush reached the disk unnoticed": "An unacknowledged batch survived a crash.",
  "damaged log refused": "A member detected WAL corruption and failed to start.",
  "emptied member refused": "A member with a wiped disk was rejected by a peer and stopped.",
  "stopped by its disk": "A member stopped since its disk failed.",
  "disk was full": "A member found its disk full.",
  "log released": "A member released WAL segments.",
  "process stalled": "A member detected a process stall.",
  "lease expired": "A lease expired.",
  "lease expired across a leader change": "A lease was granted under one leader and expired under another.",
  "lease expired during a partition": "A lease expired during a partition.",
  "lease renewed through a follower": "A follower served a keepalive.",
  "compacted read": "A read failed because its revision was compacted.",
  "watch survived a compaction": "A watcher that started below the compact revision received an event.",
  "watch cancelled by compaction": "A watcher was ended with the compact revision.",
  "watch went on at another member": "A watch resumed on another member.",
  "watcher resumed over a snapshot": "A member with active watchers installed a snapshot.",
  "membership changed": "The configuration changed.",
  "membership changed while a snapshot travelled": "A membership change was applied during a snapshot transfer.",
  "leader removed": "The leader was removed from the cluster.",
  "learner promoted": "A learner became a voter.",
  "answered a member that it did not know": "A lagging member responded to a newly added one.",
  "removed member told": "A member was told by another that it had been removed.",
  "removed member stopped": "A member stopped since it had been removed.",
  "leadership transferred": "Leadership was transferred.",
  "quorum lost": "No majority of the voters was running.",
  "all members down": "No member was running.",
  "vote split": "Two members asked for votes in one term.",
  "leader suspected": "A follower got a hint that its leader had exited.",
  "live leader suspected": "The hint was false.",
  "early election": "A follower became a candidate because of hints.",
  "early election against a live leader": "A majority got false hints.",
  "needless election": "An election other than a transfer started while the leader had working links to a quorum.",
  "members compared": "A hash of all keys was made by all members, and compared.",
  "compactions compared": "All members had the same compaction hash.",
  "store looked through": "A scrub of the store completed.",
  "permissions changed": "Permissions changed during the workload.",
  "write denied by RBAC": "A write was denied for lack of permission.",
  "served over slow links": "The liveness check ran at a round trip of a quarter of the election timeout or more.",
  "served over saturated links": "The liveness check ran while bulk writes filled the links.",
  "served beside stalled readers": "The liveness check ran while ranges and watches were not being read.",
  "serializable read of the past": "A serializable read was answered from an older state than the newest.",
} as const;

/** The steps of joining, promotion and replacement, during each of which the acting member is crashed. */
const joinSteps = [
  "write the identity",
  "send a request",
  "receive the new ID",
  "write the rejoin file",
  "raise the size",
  "record a credential",
  "record the joiner",
  "remove a member",
  "add the learner",
  "promote the learner",
  "delete a record",
] as const;
/** The further steps of a repair. */
const repairSteps = ["stop for corruption", "record the grant", "set the data aside"] as const;
export type JoinStep = (typeof joinSteps)[number] | (typeof repairSteps)[number];

/** The probes of the repair scenario. */
export const repairProbes = [
  ...repairSteps.map((step) => `crash at: ${step}` as const),
  "member repaired",
  "member lost its store",
  "member lost its WAL",
  "member lost its latest entries",
  "the last good store has no WAL",
  "two members damaged",
  "all members damaged",
  "one of two voters damaged",
  "repair waited for disk space",
  "repair waited for another",
  "operator lifted a quarantine",
] as const;

/** The probes of the join scenario. */
export const joinProbes = [
  ...joinSteps.map((step) => `crash at: ${step}` as const),
  "learner promoted",
  "founder wiped",
  "member wiped",
  "joining member wiped",
  "wiped member started alone",
  "member replaced",
  "dead member removed",
  "abandoned learner evicted",
  "join waited for the learner limit",
  "join waited for a quorum",
] as const;

/** The probes of the recipes scenario. */
export const recipeProbes = [
  ...["mutex", "election", "read", "write", "semaphore", "several locks"].map((kind) => `wrote under: ${kind}`),
  ...["lock lost while held", "late write fenced off", "registered again", "release promoted", "canary rolled back"],
  ...["succeeded", "expired", "canceled", "failed", "outlasted a term"].map((outcome) => `waiting read ${outcome}`),
  ...["canary rejected", "canary widened", "canary joined"],
  ...["item redelivered", "item canceled", "duplicate ID skipped", "addition unconfirmed"],
  "item settled during a pause",
  ...["message redelivered", "once completed", "barrier passed"],
  ...["singleton moved", "slot run", "request run", "past slot run", "slot retried", "job paused"],
  ...["shard moved", "last checkpoint of a shard", "request waited for its task", "member stood aside"],
  ...[
    "write applied unconfirmed",
    "write not applied",
    "watch resynced",
    "watch reported as stale",
    "burst succeeded",
    "burst interrupted",
  ],
];

export type Probe = keyof typeof probes | (typeof joinProbes)[number] | (typeof repairProbes)[number];

/** How often each probe was hit. */
export class ProbeCounts {
  readonly counts = new Map<string, number>();

  note(probe: Probe): void {
    this.counts.set(probe, (this.counts.get(probe) ?? 0) + 1);
  }
}
