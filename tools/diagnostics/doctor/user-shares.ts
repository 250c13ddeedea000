// Checks whether a user holds its whole share of a member's connections, watchers or other resources.
import { type Finding, finding } from "../finding.ts";
import { clusterCommand } from "./advice.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

const warningSaturation = 0.9;

export function checkUserShares({ report }: CheckContext): readonly Finding[] {
  const shares = report.members.flatMap((member) =>
    (member.metrics?.userShares ?? []).map((share) => ({ ...share, member: nameOf(member) })),
  );
  const saturated = shares.filter(({ saturation }) => saturation >= warningSaturation);
  const advice = clusterCommand(report, "top --clients");
  return [...Map.groupBy(saturated, ({ user }) => user)].map(([user, ofUser]) => {
    const exhausted = ofUser.filter(({ saturation }) => saturation >= 1);
    const reported = exhausted.length > 0 ? exhausted : ofUser;
    const resources = listOf(reported.map(({ resource }) => resource));
    const members = listOf(reported.map(({ member }) => member));
    if (user === "") return finding("warning", "user.unauthenticated", { resources, members }, advice);
    const values = { user: JSON.stringify(user), resources, members };
    return exhausted.length > 0
      ? finding("problem", "user.exhausted", values, advice)
      : finding("warning", "user.low", values, advice);
  });
}

const listOf = (names: readonly string[]): string => [...new Set(names)].join(", ");
