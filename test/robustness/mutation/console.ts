// Mutants of the console. Each names the test in test/tools/console that kills it.
import type { Mutant } from "./mutant.ts";

export const consoleMutants: readonly (Mutant & { readonly killedBy: readonly [file: string, title: string] })[] = [
  {
    name: "console/page-outlives-login",
    description: "The page of an earlier login reads and writes as the next user.",
    file: "tools/console/http/api.ts",
    line: "if (pageUser !== undefined && ",
    broken: "if (false && ",
    killedBy: ["sessions", "the page of an earlier login"],
  },
  {
    name: "console/refusal-is-an-outage",
    description: "Credentials that the cluster refuses count as a failure of its members.",
    file: "tools/console/health/health-monitor.ts",
    line: "const refusal = refusalIn(report);",
    broken: "const refusal = undefined;",
    killedBy: ["overview", "switches to the caller's credentials"],
  },
  {
    name: "console/publishes-after-leaving",
    description: "A publish that waits for the cluster goes out after the user has left.",
    file: "tools/console/api/configs.ts",
    line: "releases.history({ limit: 1, timeout, signal });",
    broken: "releases.history({ limit: 1, timeout });",
    and: [{ file: "tools/console/api/configs.ts", line: "signal.throwIfAborted();", broken: "" }],
    killedBy: ["configs", "a publish that has not started"],
  },
  {
    name: "console/records-among-plain-keys",
    description: "A configuration is created under a prefix of plain keys without a confirmation.",
    file: "tools/console/api/configs.ts",
    line: "if (shared === undefined) return;",
    broken: "return;",
    killedBy: ["configs", "quorate: a new configuration"],
  },
];
