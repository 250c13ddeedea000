// Member histograms are cumulative since process start, so `quorate doctor` also reports a disk that was slow a week
// ago. The console has earlier samples and can drop warnings that no longer apply.
import { type ClusterReport, type Finding, ratesBetween } from "../../diagnostics/index.ts";

/** Removes findings whose condition has not occurred since the `before` report. */
export function withoutResolved(
  findings: readonly Finding[],
  before: ClusterReport | undefined,
  now: ClusterReport,
): readonly Finding[] {
  if (before === undefined) return findings;
  const rates = new Map(ratesBetween(before, now).map((rate) => [rate.id, rate]));
  const isResolved = ({ code, values }: Finding): boolean => {
    if (code !== "disk.slow") return false;
    const rate = rates.get(now.members.find(({ id, name }) => (name || id) === values["member"])?.id ?? "");
    // No fsync in the interval counts as healthy.
    return rate !== undefined && (rate.diskSyncSeconds?.p99 ?? 0) <= Number(values["limitSeconds"]);
  };
  return findings.filter((finding) => !isResolved(finding));
}
