// API route for the cluster overview. All users share one health monitor, which runs with one user's credentials, so
// each user is authorized separately before seeing its data.
import { type Client, QuorateError } from "../../../sdk/index.ts";
import { bySeverity, type Finding, finding } from "../../diagnostics/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import { findConfigProblems } from "../live/config-problems.ts";
import type { Overview } from "../shared/overview.ts";
import { translateAll } from "./explanations.ts";

export const overviewRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/overview",
    async read({ client, user, health, clock, signal, language }): Promise<Overview> {
      if (user !== undefined) await authorize(client, clock.nowMs(), signal);
      const { findings, ...status } = await health.snapshot(client);
      // During an outage, the page must not wait for a read.
      const hasLeader = status.members.some(({ role }) => role === "leader");
      const configFindings = hasLeader ? await checkConfigs(client, user, clock.nowMs()) : [];
      return { ...status, findings: translateAll([...findings, ...configFindings].sort(bySeverity), language) };
    },
  },
];

const readTimeoutMs = 2_000;

/** The check scans the registry, so the browsers of a user share its result for this long. */
const configCheckTtlMs = 5_000;
const configChecks = new WeakMap<Client, { readonly atMs: number; readonly findings: Promise<readonly Finding[]> }>();

/** Reads keys, so it uses the user's own permissions instead of the shared monitor. */
function checkConfigs(client: Client, user: string | undefined, nowMs: number): Promise<readonly Finding[]> {
  const last = configChecks.get(client);
  if (last !== undefined && nowMs - last.atMs < configCheckTtlMs) return last.findings;
  const findings = findConfigProblems({ client, user }, "", { signal: AbortSignal.timeout(readTimeoutMs) }).then(
    (found) => found.findings,
    (error: Error) => [finding("note", "config.unread", { reason: error.message })],
  );
  configChecks.set(client, { atMs: nowMs, findings });
  return findings;
}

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
