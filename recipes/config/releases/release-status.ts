// Derives the status of a configuration, and the verdict on its rollout, from one snapshot of its keys. A publisher
// keeps no state of its own, so any process can finish a rollout.
import { anyInstance, historyEntryOf, infoOf, type Report, releaseFor } from "./release-layout.ts";
import type { Snapshot } from "./release-snapshot.ts";
import type { ReleaseStatus } from "./release-types.ts";

export type Rollout = NonNullable<ReleaseStatus["rollout"]>;
type ReleaseInstance = ReleaseStatus["instances"][number];

/** Lists a few IDs for a message. */
export function listIds(ids: readonly string[]): string {
  const unique = [...new Set(ids)];
  return unique.slice(0, 3).join(", ") + (unique.length > 3 ? ` and ${unique.length - 3} more` : "");
}

export function statusOf(name: string, snapshot: Snapshot): ReleaseStatus {
  const { current, reports, placeholders, undone } = snapshot;
  const instances = [...reports, ...placeholders].map((report) => instanceOf(snapshot, report));
  const stable = current.stable && infoOf(historyEntryOf(current.stable, "released"));
  const rollout = rolloutOf(snapshot, instances);
  const rollback = undone === undefined ? "" : `; version ${undone.release.version} was rolled back: ${undone.reason}`;
  return { name, stable, rollout, instances, summary: summarize({ stable, rollout, instances }) + rollback };
}

/** Returns the IDs of the canaries that have not reported on the release yet. */
export const pendingCanaries = ({ instances }: ReleaseStatus): string[] =>
  instances.filter(({ isCanary, state }) => isCanary && state === "pending").map(({ id }) => id);

function instanceOf({ current }: Snapshot, report: Report): ReleaseInstance {
  const { id, labels, version, rejected, unhealthy } = report;
  const targetVersion = releaseFor(current, id)?.version ?? 0;
  const isCanary = targetVersion === current.canary?.release.version;
  const base = { id, labels, isCanary, version, targetVersion, hasSchema: report.hasSchema === true };
  if (rejected?.version === targetVersion) return { ...base, state: "rejected", reason: rejected.reason };
  if (version !== targetVersion) return { ...base, state: "pending" };
  if (!report.isBaked && current.rollout?.version === version) return { ...base, state: "baking" };
  return unhealthy === undefined ? { ...base, state: "applied" } : { ...base, state: "unhealthy", reason: unhealthy };
}

function rolloutOf(snapshot: Snapshot, instances: readonly ReleaseInstance[]): Rollout | undefined {
  const { canary, stable, rollout } = snapshot.current;
  const bakeTimeMs = rollout?.bakeTimeMs ?? 0;
  if (canary !== undefined) {
    const canaries = instances.filter(({ isCanary }) => isCanary);
    const verdict = verdictOf(snapshot, canaries, canary.instances);
    return {
      release: infoOf(historyEntryOf(canary.release, "canary")),
      stage: "canary",
      selector: canary.selector,
      bakeTimeMs,
      ...verdict,
    };
  }
  if (rollout === undefined || stable === undefined) return undefined;
  return {
    release: infoOf(historyEntryOf(stable, "released")),
    stage: "all",
    bakeTimeMs,
    ...verdictOf(snapshot, instances, []),
  };
}

/** `required` lists the instances that must not disappear. */
function verdictOf(
  { current, failure, lateFailure, departed }: Snapshot,
  instances: readonly ReleaseInstance[],
  required: readonly string[],
): Pick<Rollout, "verdict" | "reason"> {
  const failed = (reason: string) => ({ verdict: "failed", reason }) as const;
  if (failure !== undefined) return failed(failure);
  if (lateFailure !== undefined) return failed(lateFailure);
  const present = new Set([...instances.map(({ id }) => id), ...departed]);
  const lost = required.filter((id) => !present.has(id));
  if (lost.length > 0) return failed(`${listIds(lost)} disappeared without shutting down`);
  // Instances come and go, so one that disappears proves nothing. A release that stops all of them must not pass.
  const hasLostAllInstances = required.length === 0 && instances.length === 0 && current.instanceCount > 0;
  if (hasLostAllInstances && !departed.includes(anyInstance))
    return failed("all instances disappeared without shutting down");
  // The failure key may have been deleted by hand.
  const rejecting = instances.find(({ state }) => state === "rejected");
  if (rejecting !== undefined) return failed(`${rejecting.id} rejected it: ${rejecting.reason}`);
  const waiting = instances.filter(({ state }) => state === "pending" || state === "baking").map(({ id }) => id);
  if (waiting.length > 0) return { verdict: "pending", reason: `waiting for ${listIds(waiting)}` };
  // A canary that is being recreated shuts down before its replacement starts.
  if (instances.length === 0 && current.canary?.joinLabels?.length)
    return { verdict: "pending", reason: "waiting for an instance with the canary's labels" };
  const applied = instances.filter(({ state }) => state === "applied").length;
  if (applied === 0 && required.length > 0) return failed("no healthy canary is running");
  return { verdict: "passed", reason: `${applied} of ${instances.length} applied it` };
}

function summarize({ stable, rollout, instances }: Omit<ReleaseStatus, "name" | "summary">): string {
  if (rollout !== undefined) {
    const subject = `${rollout.stage === "canary" ? "canary" : "rollout"} of version ${rollout.release.version}`;
    const passed = rollout.stage === "canary" ? "has passed and can be promoted" : "has passed";
    const state = { pending: "is in progress", passed, failed: "has failed and must be rolled back" }[rollout.verdict];
    return `the ${subject} ${state}: ${rollout.reason}`;
  }
  const problems = (["rejected", "unhealthy"] as const).map((state) => {
    const ids = instances.filter((instance) => instance.state === state).map(({ id }) => id);
    return ids.length === 0 ? "" : `; ${state}: ${listIds(ids)}`;
  });
  if (stable === undefined) return `no release has been published${problems.join("")}`;
  const running = instances.filter(({ version }) => version === stable.version).length;
  return `version ${stable.version} is stable and runs on ${running} of ${instances.length} instances${problems.join("")}`;
}
