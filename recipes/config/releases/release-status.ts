// Derives the status of a configuration, and the verdict on its rollout, from one snapshot of its keys. A publisher
// keeps no state of its own, so any process can finish a rollout.
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { InvalidArgumentError, QuorateError } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { isTree } from "../config-tree.ts";
import { anyInstance, type Canary, hasLabels, infoOf, type Report, releaseFor } from "./release-layout.ts";
import type { Snapshot } from "./release-store.ts";
import type { CanarySelector, ReleaseInstance, ReleaseStatus, Rollout } from "./release-types.ts";

/** Lists a few IDs for a message. */
export function listIds(ids: readonly string[]): string {
  const unique = [...new Set(ids)];
  return unique.slice(0, 3).join(", ") + (unique.length > 3 ? ` and ${unique.length - 3} more` : "");
}

export function statusOf(name: string, snapshot: Snapshot): ReleaseStatus {
  const { current, reports, placeholders } = snapshot;
  const instances = [...reports, ...placeholders].map((report) => instanceOf(snapshot, report));
  const stable = current.stable && infoOf(current.stable, "released");
  const rollout = rolloutOf(snapshot, instances);
  return { name, stable, rollout, instances, summary: summarize({ stable, rollout, instances }) };
}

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
      release: infoOf(canary.release, "canary"),
      stage: "canary",
      selector: canary.selector,
      bakeTimeMs,
      ...verdict,
    };
  }
  if (rollout === undefined || stable === undefined) return undefined;
  return { release: infoOf(stable, "released"), stage: "all", bakeTimeMs, ...verdictOf(snapshot, instances, []) };
}

/** `required` lists the instances that must not disappear. */
function verdictOf(
  { current, failure, departed }: Snapshot,
  instances: readonly ReleaseInstance[],
  required: readonly string[],
): Pick<Rollout, "verdict" | "reason"> {
  const failed = (reason: string) => ({ verdict: "failed", reason }) as const;
  if (failure !== undefined) return failed(failure);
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
  if (stable === undefined) return "no release has been published";
  const running = instances.filter(({ version }) => version === stable.version).length;
  const problems = (["rejected", "unhealthy"] as const).map((state) => {
    const ids = instances.filter((instance) => instance.state === state).map(({ id }) => id);
    return ids.length === 0 ? "" : `; ${state}: ${listIds(ids)}`;
  });
  return `version ${stable.version} is stable and runs on ${running} of ${instances.length} instances${problems.join("")}`;
}

export function checkSelector(selector: CanarySelector): void {
  checkOptions(selector, ["instances", "labels", "percent"], "canary");
  const { instances, labels, percent } = selector as { [name: string]: unknown };
  const isValid =
    (Array.isArray(instances) && instances.length > 0) ||
    (isTree(labels) && Object.keys(labels).length > 0) ||
    (typeof percent === "number" && percent > 0 && percent <= 100);
  if (isValid && Object.keys(selector).length === 1) return;
  throw new InvalidArgumentError(
    "invalid canary: expected one of non-empty `instances`, non-empty `labels`, and `percent` above 0 and at most 100",
  );
}

type Audience = Pick<Canary, "selector" | "instances" | "joinLabels">;

/** Returns who receives a canary. It never loses the instances and labels that it had `before`. */
export function audienceOf(
  selector: CanarySelector,
  reports: readonly Report[],
  version: number,
  before?: Audience,
): Audience {
  const { instances = [], joinLabels = [] } = before ?? {};
  if (before && "percent" in before.selector && "percent" in selector && selector.percent < before.selector.percent) {
    const cause = `the canary already covers ${before.selector.percent}% and cannot be narrowed`;
    throw new QuorateError(
      "CONFLICT",
      `failed to select canaries: ${cause}; give a higher percentage, or roll it back`,
    );
  }
  const isNew = "labels" in selector && !joinLabels.some((labels) => isDeepStrictEqual(labels, selector.labels));
  return {
    selector,
    instances: [...new Set([...instances, ...selectCanaries(selector, reports, version, new Set(instances))])],
    joinLabels: isNew ? [...joinLabels, selector.labels] : joinLabels,
  };
}

/** Returns the IDs of the canaries. A canary without instances would pass untested, so that is an error. */
function selectCanaries(
  selector: CanarySelector,
  reports: readonly Report[],
  version: number,
  existing: ReadonlySet<string>,
): string[] {
  const idsOf = (selected: readonly Report[]): string[] => [...new Set(selected.map(({ id }) => id))];
  const running = idsOf(reports);
  let ids: string[];
  if ("instances" in selector) {
    ids = [...new Set(selector.instances)];
    const absent = ids.filter((id) => !running.includes(id));
    if (absent.length > 0)
      throw new QuorateError("CONFLICT", `failed to select canaries: not running: ${listIds(absent)}`);
  } else if ("labels" in selector) {
    ids = idsOf(reports.filter(({ labels }) => hasLabels(labels, selector.labels)));
  } else {
    // Existing canaries count toward the share. Healthy instances come next, in an order that varies by release.
    const rank = ({ id, unhealthy }: Report): string =>
      (existing.has(id) ? 0 : unhealthy === undefined ? 1 : 2) +
      createHash("sha256").update(`${version}/${id}`).digest("hex");
    const ranked = reports.map((report) => ({ report, rank: rank(report) })).sort((a, b) => (a.rank < b.rank ? -1 : 1));
    ids = idsOf(ranked.map(({ report }) => report)).slice(0, Math.ceil((running.length * selector.percent) / 100));
  }
  if (ids.length > 0) return ids;
  const text = `${JSON.stringify(selector)} matches none of the ${running.length} running instances`;
  throw new QuorateError("CONFLICT", `failed to select canaries: ${text}`);
}
