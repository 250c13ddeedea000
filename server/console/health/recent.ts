// Members count since their start, so the doctor, who looks once, also tells of a disk that was slow a week ago. Whoever has
// watched for a while knows how it is now, and a warning that never ends is soon read by nobody.
import { type ClusterReport, type Finding, ratesBetween } from "../../diagnostics/index.ts";

/** Leaves out what is over since `before`. */
export function withoutThePast(
  findings: readonly Finding[],
  before: ClusterReport | undefined,
  now: ClusterReport,
): readonly Finding[] {
  if (before === undefined) return findings;
  const rates = new Map(ratesBetween(before, now).map((rate) => [rate.id, rate]));
  const isOver = ({ code, values }: Finding): boolean => {
    if (code !== "disk.slow") return false;
    const rate = rates.get(now.members.find(({ id, name }) => (name || id) === values["member"])?.id ?? "");
    // Where nothing was written, nobody waited for the disk.
    return rate !== undefined && (rate.diskSyncSeconds?.p99 ?? 0) <= Number(values["limitSeconds"]);
  };
  return findings.filter((finding) => !isOver(finding));
}
