// Every declared metric has a test that shows it moving, or is listed as a constant. prom-client's own `process_*` and
// `nodejs_*` metrics are not declared, and not covered.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  descriptions,
  discoveryDescriptions,
  proxyDescriptions,
} from "../../../server/lib/metrics/metric-descriptions.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { cluster, singleMember } from "./member-cases.ts";
import { metricOf } from "./samples.ts";
import { discovery, grpcProxy } from "./sidecar-cases.ts";

/** Metrics that no event changes, with the reason. */
const constants: { readonly [metric: string]: string } = {
  etcd_server_version: "identifies the build in a label",
  quorate_build_info: "identifies the build in its labels",
  etcd_server_id: "identifies the member in a label",
  quorate_supported_feature_version: "is a property of the build",
  quorate_max_feature_version: "needs a build with two feature versions; see feature-versions.nightly-test.ts",
  quorate_cluster_feature_version: "needs a build with two feature versions; see feature-versions.nightly-test.ts",
  quorate_storage_schema_version: "is a property of the build, which converts older data directories at startup",
  os_fd_limit: "is fixed when the process starts",
};

/** Metrics whose event is caused by another test, with its path below test/. */
const testedElsewhere: { readonly [metric: string]: string } = {
  quorate_storage_stalled: "robustness/chaos/degraded-disk.nightly-test.ts",
  quorate_certificate_expiry_timestamp_seconds: "server/pki/renewal.nightly-test.ts",
  quorate_client_certificate_expiry_timestamp_seconds: "server/pki/applications.nightly-test.ts",
  quorate_client_original_certificate_expiry_timestamp_seconds: "server/pki/applications.nightly-test.ts",
  quorate_client_context_outdated: "sdk/call/restart.nightly-test.ts",
  quorate_ca_rotation_step: "server/pki/applications.nightly-test.ts",
  quorate_client_on_old_ca: "server/pki/applications.nightly-test.ts",
  quorate_snapshot_has_cas: "server/pki/recovery.nightly-test.ts",
  quorate_certificate_renewals_total: "server/pki/renewal.nightly-test.ts",
  quorate_certificate_renewal_failures_total: "server/pki/renewal.nightly-test.ts",
  quorate_external_compactor_active: "server/core/replica/auto-compactor.test.ts",
  quorate_early_compactions_total: "server/core/replica/storage-maintenance.nightly-test.ts",
  quorate_lease_disconnect_revokes_total: "recipes/session/lease-binding.nightly-test.ts",
  quorate_member_repair_timestamp_seconds: "server/lifecycle/repair.nightly-test.ts",
  quorate_member_moved: "tools/cli/serve/addresses.nightly-test.ts",
  quorate_audit_events_total: "server/services/audit.nightly-test.ts",
  quorate_audit_events_dropped_total: "server/services/audit.nightly-test.ts",
  quorate_rate_limit_rejections_total: "server/services/quotas.nightly-test.ts",
  quorate_user_share_saturation: "server/services/user-shares.nightly-test.ts",
  quorate_user_share_rejections_total: "server/services/user-shares.nightly-test.ts",
  quorate_backup_age_seconds: "server/backup/scheduled.nightly-test.ts",
  quorate_backup_interval_seconds: "server/backup/scheduled.nightly-test.ts",
  quorate_backup_consecutive_failures: "robustness/doctor/storage-scenarios.ts",
  quorate_backup_local: "server/backup/default-backups.nightly-test.ts",
  quorate_backup_foreign_files: "server/backup/shared-location.nightly-test.ts",
  quorate_backup_failures_total: "server/backup/scheduled.nightly-test.ts",
  etcd_grpc_proxy_events_coalescing_total: "tools/proxy/grpc-proxy.nightly-test.ts",
  etcd_grpc_proxy_watchers_coalescing_total: "tools/proxy/grpc-proxy.nightly-test.ts",
  quorate_registry_preserved_instances: "tools/discovery/http-prometheus.nightly-test.ts",
  quorate_registry_http_blocking_queries: "tools/discovery/http.test.ts",
  quorate_registry_xds_streams: "tools/discovery/xds.test.ts",
  quorate_registry_xds_responses_total: "tools/discovery/xds.test.ts",
  quorate_registry_xds_nacks_total: "tools/discovery/xds.test.ts",
};

test("every metric has a test that changes it, or is listed as a constant", () => {
  const moved = [singleMember, cluster, grpcProxy, discovery]
    .flatMap(({ cases }) => cases.flatMap(({ changes }) => Object.entries(changes)))
    .filter(([, change]) => change !== 0)
    .map(([selector]) => metricOf(selector));
  const covered = new Set([...moved, ...Object.keys(constants), ...Object.keys(testedElsewhere)]);
  const declared = Object.keys({ ...descriptions, ...proxyDescriptions, ...discoveryDescriptions });
  // If this fails, add a case to member-cases.ts or sidecar-cases.ts, or a row to one of the tables above.
  assert.deepEqual(
    declared.filter((metric) => !covered.has(metric)),
    [],
  );
  assert.deepEqual(
    [...covered].filter((metric) => !declared.includes(metric)),
    [],
  );
});

test("the tests that are listed for a metric name it", () => {
  for (const [metric, path] of Object.entries(testedElsewhere))
    assert(
      readFileSync(join(repositoryRoot, "test", path), "utf8").includes(metric),
      `${path} does not name ${metric}`,
    );
});
