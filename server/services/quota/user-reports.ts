// Reports what each user holds on this member, for `quorate top` and for the metrics that doctor reads.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { AuthState } from "../../core/state/auth/authorize.ts";
import { textOfName } from "../../core/state/auth/user-role-codec.ts";
import { leaseLimitOf } from "../../core/state/lease/lease-owners.ts";
import type { PrometheusMetrics } from "../../lib/metrics/prometheus-metrics.ts";
import type { UserShares } from "./user-shares.ts";

export interface UserReport {
  /** Empty for connections without a user. */
  readonly user: ByteString;
  connections: number;
  watchers: number;
  waiters: number;
  /** In the whole cluster. */
  leases: number;
  bufferedBytes: number;
  /** By resource: the part of the user's share that is in use. See {@link UserShares.saturationOf}. */
  readonly saturation: Map<string, number>;
}

/** Shares that are less saturated are not exported, which bounds the number of series. */
const minExportedSaturation = 0.5;
const bufferResources = [
  "streams",
  "receive_buffers",
  "requests",
  "small_responses",
  "large_responses",
  "watch_events",
] as const;

export function reportUsers(userShares: UserShares, state: AuthState, leaseCapacity: number): UserReport[] {
  const reports = new Map<ByteString, UserReport>();
  const reportOf = (user: ByteString): UserReport => {
    const empty = { connections: 0, watchers: 0, waiters: 0, leases: 0, bufferedBytes: 0 };
    if (!reports.has(user)) reports.set(user, { user, ...empty, saturation: new Map() });
    return reports.get(user)!;
  };
  for (const usage of userShares.list()) {
    const report = reportOf(usage.name);
    report.connections += usage.shares.connections.used;
    report.watchers += usage.shares.watchers.count;
    report.waiters += usage.shares.waiters.used;
    for (const resource of bufferResources) report.bufferedBytes += usage.shares[resource].used;
    for (const [resource, share] of usage.entries()) report.saturation.set(resource, userShares.saturationOf(share));
  }
  for (const [user, count] of state.leases.countsByOwner()) {
    const report = reportOf(user);
    report.leases = count;
    if (state.auth.isEnabled && state.auth.user(user) !== undefined)
      report.saturation.set("leases", Math.min(1, count / leaseLimitOf(state, user, leaseCapacity)));
  }
  return [...reports.values()];
}

export function describeUserShares(metrics: PrometheusMetrics, listUsers: () => readonly UserReport[]): void {
  metrics.beforeScrape(() => {
    const series = listUsers().flatMap(({ user, saturation }) =>
      [...saturation].map(([resource, value]) => [{ user: textOfName(user), resource }, value] as const),
    );
    metrics.replaceGauges(
      "quorate_user_share_saturation",
      series.filter(([, value]) => value >= minExportedSaturation),
    );
  });
}
