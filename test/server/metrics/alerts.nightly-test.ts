// Runs the alert rules on synthetic series with promtool, and checks their runbooks.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { loadCommands } from "../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../tools/cli/client/commands-table.ts";
import { globalFlags } from "../../../tools/cli/client/global-flags.ts";
import { flagsByName } from "../../../tools/cli/serve/flags-table.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { findProgram, rules, rulesPath } from "./deployed.ts";

/**
 * Input series with one sample per minute, by `name` or `name{labels}`. The default labels are those of member m1. A
 * number is a constant, and a string is in promtool's expanding notation.
 */
type Series = { readonly [selector: string]: number | string };

const minutes = 20;
const day = 86_400;
const rising = (perMinute: number): string => `0+${perMinute}x${minutes}`;
/** Has the value only during the last `count` minutes. */
const recently = (before: number, value: number, count: number): string =>
  `${before}x${minutes - count} ${value}x${count - 1}`;
const m2 = 'instance="m2"';
const peer = '{Local="1",Remote="2"}';
const expiry = "quorate_certificate_expiry_timestamp_seconds";
const original = 'quorate_client_original_certificate_expiry_timestamp_seconds{user="shop"}';
const handled = (code: string, service = "etcdserverpb.KV", type = "unary"): string =>
  `grpc_server_handled_total{grpc_type="${type}",grpc_service="${service}",grpc_code="${code}"}`;
/** A histogram in which `slowPercent` of the observations are between 1 and 2 seconds, and the rest below 10 ms. */
const latencies = (name: string, slowPercent: number): Series => ({
  [`${name}_bucket{le="0.01"}`]: rising(100 - slowPercent),
  [`${name}_bucket{le="1"}`]: rising(100 - slowPercent),
  [`${name}_bucket{le="2"}`]: rising(100),
  [`${name}_bucket{le="+Inf"}`]: rising(100),
});
const ratio = (used: string, limit: string, usedValue: number, limitValue = 100): Series => ({
  [used]: usedValue,
  [limit]: limitValue,
});
const disk = (name: string, free: number, total?: number) =>
  ratio(`${name}_free_bytes`, `${name}_total_bytes`, free, total);
const quota = (used: number, limit?: number) =>
  ratio("etcd_mvcc_db_total_size_in_use_in_bytes", "etcd_server_quota_backend_bytes", used, limit);
const prefixQuota = (unit: string, used: number, limit?: number) =>
  ratio(`quorate_prefix_quota_used_${unit}{prefix="a/"}`, `quorate_prefix_quota_max_${unit}{prefix="a/"}`, used, limit);
const backup = (age: number, interval?: number) =>
  ratio("quorate_backup_age_seconds", "quorate_backup_interval_seconds", age, interval);
const pools = (each: number): Series => ({
  'quorate_memory_pool_used_bytes{pool="a"}': each,
  'quorate_memory_pool_used_bytes{pool="b"}': each,
  quorate_memory_pools_limit_bytes: 100,
});
const alarm = (type: string, value: number | string): Series => ({
  [`etcd_debugging_server_alarms{server_id="1",alarm_type="${type}"}`]: value,
});

/** Every case starts from this healthy member. */
const healthy: Series = { up: 1, etcd_server_has_leader: 1 };

/** For each alert, situations in which it fires, and similar ones in which it does not. */
const cases: { readonly [alert: string]: { readonly firing: readonly Series[]; readonly silent: readonly Series[] } } =
  {
    QuorateMetricsAbsent: { firing: [{ up: "_", 'up{job="etcd"}': 1 }], silent: [{}] },
    QuorateMemberDown: {
      firing: [{ [`up{${m2}}`]: 0 }],
      silent: [{ [`up{${m2}}`]: recently(1, 0, 2) }, { 'up{job="etcd"}': 0 }],
    },
    QuorateNoQuorum: {
      firing: [{ etcd_server_has_leader: 0 }, { up: 0, etcd_server_has_leader: "_" }, { 'up{job="quorate-other"}': 0 }],
      silent: [{ [`up{${m2}}`]: 0 }, { etcd_server_has_leader: recently(1, 0, 1) }],
    },
    QuorateMemberWithoutLeader: {
      firing: [{ [`etcd_server_has_leader{${m2}}`]: 0 }],
      silent: [{ etcd_server_has_leader: 0, [`etcd_server_has_leader{${m2}}`]: 0 }],
    },
    QuoratePeerUnreachable: {
      firing: [{ [`etcd_network_active_peers${peer}`]: 0, [`etcd_network_known_peers${peer}`]: 1 }],
      silent: [
        { [`etcd_network_active_peers${peer}`]: 1, [`etcd_network_known_peers${peer}`]: 1 },
        // The peer was removed.
        { [`etcd_network_active_peers${peer}`]: 0, [`etcd_network_known_peers${peer}`]: 0 },
      ],
    },
    QuorateFrequentLeaderChanges: {
      firing: [{ etcd_server_leader_changes_seen_total: rising(1) }],
      // A rolling restart.
      silent: [{ etcd_server_leader_changes_seen_total: "1x7 2 3 4x10" }],
    },
    QuorateRequestsFailing: {
      firing: [{ [handled("OK")]: rising(90), [handled("Unavailable")]: rising(10) }],
      silent: [
        { [handled("OK")]: rising(99), [handled("Unavailable")]: rising(1), [handled("NotFound")]: rising(50) },
        { [handled("OK")]: rising(1), [handled("DeadlineExceeded", "v3lockpb.Lock")]: rising(50) },
        { [handled("OK")]: rising(1), [handled("Unavailable", "etcdserverpb.Watch", "bidi_stream")]: rising(50) },
        { [handled("OK")]: 0, [handled("Unavailable")]: 0 },
      ],
    },
    QuorateSlowRequests: {
      firing: [latencies("etcd_server_request_duration_seconds", 2)],
      silent: [latencies("etcd_server_request_duration_seconds", 0.5)],
    },
    QuorateRegistryStale: {
      firing: [{ 'quorate_registry_age_seconds{job="registry"}': rising(60) }],
      silent: [{ quorate_registry_age_seconds: 0 }, { quorate_registry_age_seconds: recently(0, 30, 1) }],
    },
    QuorateSlowDisk: {
      firing: [latencies("etcd_disk_wal_fsync_duration_seconds", 2)],
      silent: [latencies("etcd_disk_wal_fsync_duration_seconds", 0.5)],
    },
    QuorateStorageStalled: { firing: [{ quorate_storage_stalled: 1 }], silent: [{ quorate_storage_stalled: 0 }] },
    QuorateDiskSpaceLow: {
      firing: [disk("quorate_disk", 14), { ...disk("quorate_disk", 50), ...disk("quorate_wal_disk", 14) }],
      // Some FUSE file systems report no size.
      silent: [{ ...disk("quorate_disk", 16), ...disk("quorate_wal_disk", 16) }, disk("quorate_disk", 0, 0)],
    },
    QuorateDiskFull: { firing: [{ quorate_disk_full: 1 }], silent: [{ quorate_disk_full: 0 }] },
    QuorateStorageQuotaNearlyFull: { firing: [quota(81)], silent: [quota(79), quota(81, 0)] },
    QuorateNoSpaceAlarm: { firing: [alarm("NOSPACE", 1)], silent: [alarm("NOSPACE", 0), alarm("CORRUPT", 1)] },
    QuorateCorruptionAlarm: {
      firing: [alarm("CORRUPT", recently(0, 1, 1))],
      silent: [alarm("CORRUPT", 0), alarm("NOSPACE", 1)],
    },
    QuorateMemberRepaired: {
      firing: [{ 'quorate_member_repair_timestamp_seconds{member="m1"}': -0.9 * day }],
      silent: [{ 'quorate_member_repair_timestamp_seconds{member="m1"}': -1.1 * day }],
    },
    QuoratePrefixQuotaNearlyFull: {
      firing: [prefixQuota("bytes", 91), { ...prefixQuota("bytes", 10), ...prefixQuota("keys", 91) }],
      silent: [
        { ...prefixQuota("bytes", 89), ...prefixQuota("keys", 89) },
        prefixQuota("bytes", 91, 0),
        prefixQuota("keys", 91, 0),
      ],
    },
    QuorateBackupOverdue: {
      firing: [backup(201)],
      silent: [backup(199), backup(201, 0), { ...backup(201), [`quorate_backup_age_seconds{${m2}}`]: 10 }],
    },
    QuorateMemoryBudgetNearlyFull: { firing: [pools(46)], silent: [pools(44)] },
    QuorateEventLoopDelayed: {
      firing: [{ 'quorate_event_loop_delay_seconds{quantile="0.99"}': 0.2 }],
      silent: [
        {
          'quorate_event_loop_delay_seconds{quantile="0.99"}': 0.05,
          'quorate_event_loop_delay_seconds{quantile="1"}': 1,
        },
      ],
    },
    QuorateFileDescriptorsLow: {
      firing: [ratio("os_fd_used", "os_fd_limit", 81)],
      silent: [ratio("os_fd_used", "os_fd_limit", 79)],
    },
    // promtool's clock starts at 0.
    QuorateCertificateExpiring: {
      firing: [{ [`${expiry}{use="peer"}`]: 13 * day }, { [`${expiry}{use="peer-ca"}`]: 29 * day }],
      silent: [{ [`${expiry}{use="peer"}`]: 15 * day, [`${expiry}{use="peer-ca"}`]: 31 * day }],
    },
    QuorateCertificateExpiryImminent: {
      firing: [{ [`${expiry}{use="client"}`]: day }, { [`${expiry}{use="client"}`]: 1 }],
      silent: [{ [`${expiry}{use="client"}`]: 3 * day }],
    },
    QuorateClientCertificateExpiring: {
      firing: [{ 'quorate_client_certificate_expiry_timestamp_seconds{user="shop",address="10.0.0.9"}': 13 * day }],
      silent: [{ 'quorate_client_certificate_expiry_timestamp_seconds{user="shop",address="10.0.0.9"}': 15 * day }],
    },
    QuorateOriginalCertificateExpiring: {
      firing: [{ [original]: 13 * day }, { [original]: 1 }],
      silent: [{ [original]: 15 * day }],
    },
    QuorateAuditLogFailing: {
      firing: [{ 'quorate_audit_events_dropped_total{reason="write_error"}': recently(0, 1, 2) }],
      silent: [
        {
          'quorate_audit_events_dropped_total{reason="write_error"}': 5,
          'quorate_audit_events_dropped_total{reason="rate_limit"}': rising(1),
        },
      ],
    },
  };

/** Returns a promtool test group. `job` tells this case's series and alerts from those of the other cases in a group. */
function groupOf(alert: string, series: Series, isFiring: boolean, job: string) {
  const isIsolated =
    alert === "QuorateMetricsAbsent" || Object.keys(series).some((selector) => selector.includes("job="));
  return {
    isIsolated,
    input_series: Object.entries({ ...healthy, ...series }).map(([selector, value]) => {
      const [name, own = ""] = selector.split(/[{}]/);
      const defaults = [`job="${job}"`, 'instance="m1"'].filter((label) => !own.includes(label.replace(/".*/, "")));
      return {
        series: `${name}{${[...defaults, own].join()}}`,
        values: typeof value === "number" ? `${value}x${minutes}` : value,
      };
    }),
    promql_expr_test: [
      {
        expr: `count(ALERTS{alertname="${alert}", alertstate="firing"${isIsolated ? "" : `, job="${job}"`}})`,
        eval_time: `${minutes}m`,
        exp_samples: isFiring ? [{ labels: "{}", value: 1 }] : [],
      },
    ],
  };
}

test("each alert fires in its situation and stays silent in similar ones", async (t) => {
  assert.deepEqual(
    Object.keys(cases),
    rules.map(({ alert }) => alert),
  );
  const groups = Object.entries(cases).flatMap(([alert, { firing, silent }]) => [
    ...firing.map((series, index) => groupOf(alert, series, true, `quorate-${alert}-firing-${index}`)),
    ...silent.map((series, index) => groupOf(alert, series, false, `quorate-${alert}-silent-${index}`)),
  ]);
  // promtool creates a database for each group, so most cases share one.
  const batches = [
    groups.filter((group) => !group.isIsolated),
    ...groups.filter((group) => group.isIsolated).map((group) => [group]),
  ];
  const tests = batches.map((batch) => ({
    interval: "1m",
    input_series: batch.flatMap((group) => group.input_series),
    promql_expr_test: batch.flatMap((group) => group.promql_expr_test),
  }));
  const path = join(tempDir(t), "tests.yml");
  writeFileSync(path, JSON.stringify({ rule_files: [rulesPath], evaluation_interval: "1m", tests }));
  const promtool = await findProgram("promtool");
  await mustRun(promtool, ["check", "rules", rulesPath]);
  await mustRun(promtool, ["test", "rules", path], { timeoutMs: 300_000 });
});

const read = (path: string): string => readFileSync(join(repositoryRoot, path), "utf8");
const anchorsOf = (page: string): string[] =>
  [...page.matchAll(/^#+ (.*)$/gm)].map(([, title]) =>
    title!
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
const pages = ["runbooks", "monitoring", "sizing", "defaults"].map((name) => `docs/operations/${name}.md`);

test("each alert links to its runbook, and each runbook has an alert", () => {
  assert.deepEqual(
    [...read(pages[0]!).matchAll(/^### (\w+)$/gm)].map(([, alert]) => `${pages[0]}#${alert!.toLowerCase()}`),
    rules.map(({ annotations }) => annotations.runbook_url),
  );
});

test("the commands, flags and sections that the runbooks name exist", async () => {
  const commands = await loadCommands(commandTable);
  const unknown: string[] = [];
  for (const path of pages) {
    const page = read(path);
    for (const [line, words] of page.matchAll(/(?<=^ *|`)quorate ([a-z][^`#\n]*)/gm)) {
      const command = commands.find(({ name }) => `${words} `.startsWith(`${name} `));
      const flags = [...globalFlags, ...(command?.flags ?? [])].map(({ name }) => name);
      const used = [...words!.matchAll(/--([a-z-]+)/g)].map(([, name]) => name!);
      if (command === undefined || used.some((name) => !flags.includes(name))) unknown.push(line);
    }
    const clientFlags = [...globalFlags, ...commands.flatMap(({ flags = [] }) => flags)].map(({ name }) => name);
    for (const [, name] of page.matchAll(/`--([a-z\d-]+)/g))
      if (!flagsByName.has(name!) && !clientFlags.includes(name!)) unknown.push(`--${name}`);
    for (const [link, file, anchor] of page.matchAll(/\]\(([^)#]*)#([^)]+)\)/g))
      if (!anchorsOf(file === "" ? page : read(join(dirname(path), file!))).includes(anchor!)) unknown.push(link);
  }
  assert.deepEqual(unknown, []);
});
