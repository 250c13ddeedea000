// The alert rules and the dashboard in server/deploy/helm/quorate/monitoring, and the programs that check them.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";

export interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly annotations: { readonly summary: string; readonly runbook_url: string };
}

interface Dashboard {
  readonly templating: { readonly list: readonly { readonly type: string; readonly query: string }[] };
  readonly panels: readonly { readonly title: string; readonly targets?: readonly { readonly expr: string }[] }[];
}

export const rulesPath = join(repositoryRoot, "server/deploy/helm/quorate/monitoring/alerts.yml");
export const rules: readonly Rule[] = parse(readFileSync(rulesPath, "utf8")).groups.flatMap(
  (group: { rules: Rule[] }) => group.rules,
);
export const dashboard: Dashboard = JSON.parse(readFileSync(join(rulesPath, "../dashboard.json"), "utf8"));

/** Returns the path of the program. Installs it if necessary. */
export async function findProgram(name: "prometheus" | "promtool"): Promise<string> {
  const { stdout } = await mustRun(join(repositoryRoot, "scripts/get-prometheus"), [], { timeoutMs: 600_000 });
  return join(stdout.trim(), name);
}
