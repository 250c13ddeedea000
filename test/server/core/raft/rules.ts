// All rules, in the paper's order. Snapshot rules come last because one of them is slow, and a mutation run stops at
// the first failure.
import { commitRules } from "./commit-rules.ts";
import { earlyElectionRules } from "./early-election-rules.ts";
import { electionRules } from "./election-rules.ts";
import { logRules } from "./log-rules.ts";
import { memberRules } from "./member-rules.ts";
import { offerRules } from "./offer-rules.ts";
import { readRules, readSweeps } from "./read-rules.ts";
import type { Rule } from "./rule.ts";
import { snapshotRules } from "./snapshot-rules.ts";

export const rules: readonly Rule[] = [
  ...electionRules,
  ...earlyElectionRules,
  ...logRules,
  ...readRules,
  ...commitRules,
  ...offerRules,
  ...memberRules,
  ...snapshotRules,
  ...readSweeps,
];
