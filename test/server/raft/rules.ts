// All rules, in the order of the paper but for snapshots: they end with a rule that takes as long as all others, and the
// hunt for a planted bug stops at the first rule that notices.
import { commitRules } from "./commit-rules.ts";
import { electionRules } from "./election-rules.ts";
import { logRules } from "./log-rules.ts";
import { memberRules } from "./member-rules.ts";
import { readRules } from "./read-rules.ts";
import type { Rule } from "./rule.ts";
import { snapshotRules } from "./snapshot-rules.ts";

export const rules: readonly Rule[] = [
  ...electionRules,
  ...logRules,
  ...readRules,
  ...commitRules,
  ...memberRules,
  ...snapshotRules,
];
