// Selects the instances that receive a canary.
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { QuorateError } from "../../../sdk/index.ts";
import { type Canary, hasLabels, type Report } from "./release-layout.ts";
import { listIds } from "./release-status.ts";
import type { CanarySelector } from "./release-types.ts";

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
      "FAILED_PRECONDITION",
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
      throw new QuorateError("FAILED_PRECONDITION", `failed to select canaries: not running: ${listIds(absent)}`);
  } else if ("labels" in selector) {
    ids = idsOf(reports.filter(({ labels }) => hasLabels(labels, selector.labels)));
  } else {
    const count = Math.ceil((running.length * selector.percent) / 100);
    ids = idsOf(byPreference(reports, version, existing)).slice(0, count);
  }
  if (ids.length > 0) return ids;
  const text = `${JSON.stringify(selector)} matches none of the ${running.length} running instances`;
  throw new QuorateError("FAILED_PRECONDITION", `failed to select canaries: ${text}`);
}

/**
 * Existing canaries come first, because they count toward the share. Healthy instances come next. Within each group the
 * order varies by release, so that the same instances do not always take the risk.
 */
function byPreference(reports: readonly Report[], version: number, existing: ReadonlySet<string>): Report[] {
  const groupOf = ({ id, unhealthy }: Report): number => {
    if (existing.has(id)) return 0;
    return unhealthy === undefined ? 1 : 2;
  };
  const hashOf = ({ id }: Report): string => createHash("sha256").update(`${version}/${id}`).digest("hex");
  return reports
    .map((report) => ({ report, group: groupOf(report), hash: hashOf(report) }))
    .sort((a, b) => a.group - b.group || (a.hash < b.hash ? -1 : 1))
    .map(({ report }) => report);
}
