import type { Overview } from "../../../../tools/console/shared/overview.ts";

/** The console's poll interval. */
const pollIntervalMs = 5_000;

/** Returns a synthetic overview for the given refresh number. Every value changes between refreshes. */
export function overviewAt(refresh: number): Overview {
  const entries = Array.from({ length: 120 }, (_, index) => refresh + index);
  const wave = (height: number) => entries.map((entry) => Math.round(height * (1 + Math.sin(entry / 9)) * 100) / 100);
  const members = [1, 2, 3].map((number) => ({
    id: `${number}`,
    name: `m${number}`,
    role: refresh % 3 === number - 1 ? ("leader" as const) : ("follower" as const),
    address: `http://10.0.0.${number}:2379`,
    version: "3.6.0",
    responseTimeMs: 1 + (refresh % 7),
    outage:
      refresh % 5 === number ? { reason: "connection refused", durationMs: refresh, isLowerBound: false } : undefined,
    lag: refresh % 4,
    revision: refresh * 100,
    store: { usedBytes: refresh * 900, quotaBytes: 2_000_000 },
    keys: refresh,
    hasMetrics: true,
    alarms: refresh % 11 === 0 ? ["NOSPACE"] : [],
  }));
  return {
    clusterId: "c1",
    ageMs: 10,
    areWorkloadsChecked: true,
    watchedMs: refresh * pollIntervalMs,
    findings:
      refresh % 2 === 0 ? [] : [{ code: "x", level: "warning", text: `Refresh ${refresh}`, advice: "type this" }],
    members,
    omittedLeaderChanges: 1,
    leaderChanges: entries.slice(0, 20).map((entry) => ({ ageMs: entry * 1_000, from: "m1", to: "m2" })),
    timeline: {
      agesMs: entries.map((_, index) => (119 - index) * pollIntervalMs),
      requestsPerSecond: wave(1_000),
      latencyMs: wave(2),
      walFsyncMs: wave(5),
      responseTimeMs: wave(1),
    },
  };
}
