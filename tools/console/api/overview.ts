// API route for the cluster overview. All users share one health monitor, which runs with one user's credentials, so
// each user is authorized separately before seeing its data.
import { type Client, QuorateError } from "../../../sdk/index.ts";
import { bySeverity } from "../../diagnostics/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import { readWorkloadFindings } from "../live/workload-check.ts";
import type { Overview } from "../shared/overview.ts";
import { translateAll } from "./explanations.ts";

export const overviewRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/overview",
    async read(context): Promise<Overview> {
      const { client, user, health, clock, signal, language } = context;
      if (user !== undefined) await authorize(client, clock.nowMs(), signal);
      const { findings, ...status } = await health.snapshot(client);
      // During an outage, the page must not wait for a read.
      const hasLeader = status.members.some(({ role }) => role === "leader");
      const workloads = hasLeader ? await readWorkloadFindings(context) : undefined;
      return {
        ...status,
        findings: translateAll([...findings, ...(workloads ?? [])].sort(bySeverity), language),
        areWorkloadsChecked: workloads?.every(({ code }) => !code.startsWith("workloads.")) ?? false,
      };
    },
  },
];

/** How long a successful authorization is cached. */
const authorizationTtlMs = 30_000;
const authorizedAtMs = new WeakMap<Client, number>();

async function authorize(client: Client, nowMs: number, signal: AbortSignal): Promise<void> {
  const lastMs = authorizedAtMs.get(client);
  if (lastMs !== undefined && nowMs - lastMs < authorizationTtlMs) return;
  try {
    await client.maintenance.status({ signal });
  } catch (error) {
    const code = error instanceof QuorateError ? error.code : "";
    if (code === "PERMISSION_DENIED") {
      throw new ApiError("FORBIDDEN", "permission denied: viewing cluster status requires the root role");
    }
    // A user who was authorized earlier keeps access while the cluster is unavailable, and can therefore see the
    // outage.
    if (lastMs === undefined || (code !== "UNAVAILABLE" && code !== "TIMEOUT")) throw error;
  }
  authorizedAtMs.set(client, nowMs);
}
