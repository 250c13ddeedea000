// The list of all conformance groups.
import type { Case, Group } from "./case.ts";
import { accounts } from "./cases/accounts.ts";
import { accountsAndKeys } from "./cases/accounts-keys.ts";
import { gateway } from "./cases/gateway.ts";
import { gatewayAuthPaths, gatewayPaths, gatewayRecipePaths } from "./cases/gateway-paths.ts";
import { gatewayValues } from "./cases/gateway-values.ts";
import { hashes } from "./cases/hash-kv.ts";
import { kvCompact, kvUncompacted } from "./cases/kv-compact.ts";
import { kvDelete } from "./cases/kv-delete.ts";
import { kvPut } from "./cases/kv-put.ts";
import { kvRange } from "./cases/kv-range.ts";
import { kvSort } from "./cases/kv-sort.ts";
import { kvTxn } from "./cases/kv-txn.ts";
import { kvTxnCheck } from "./cases/kv-txn-check.ts";
import { kvTxnCompare } from "./cases/kv-txn-compare.ts";
import { kvTxnFaults } from "./cases/kv-txn-faults.ts";
import { lease } from "./cases/lease.ts";
import { leaseExpiry, leaseKeepAlive } from "./cases/lease-keep-alive.ts";
import { limits } from "./cases/limits.ts";
import { longHistory } from "./cases/long-history.ts";
import { ownership } from "./cases/ownership.ts";
import { hosts, pages } from "./cases/pages.ts";
import { rangeStream } from "./cases/range-stream.ts";
import { restarts } from "./cases/restart.ts";
import { services } from "./cases/services.ts";
import { alarms, quickProgress, smallLimits, smallQuota } from "./cases/tuned.ts";
import { accountFaults, twoFaults } from "./cases/two-faults.ts";
import { v2Keys } from "./cases/v2-keys.ts";
import { watch } from "./cases/watch.ts";
import { watchOptions } from "./cases/watch-options.ts";
import { watchOrder } from "./cases/watch-order.ts";
import { watchProgress } from "./cases/watch-progress.ts";

export const groups: readonly Group[] = [
  // Slowest first, because groups run concurrently.
  leaseExpiry,
  restarts,
  leaseKeepAlive,
  ownership,
  longHistory,
  quickProgress,
  v2Keys,
  limits,
  watch,
  watchOrder,
  watchOptions,
  watchProgress,
  kvUncompacted,
  kvRange,
  kvSort,
  kvPut,
  kvDelete,
  kvTxnCompare,
  kvTxn,
  kvTxnCheck,
  kvTxnFaults,
  kvCompact,
  hashes,
  lease,
  services,
  twoFaults,
  accounts,
  accountsAndKeys,
  accountFaults,
  hosts,
  rangeStream,
  pages,
  gateway,
  gatewayValues,
  gatewayPaths,
  gatewayAuthPaths,
  gatewayRecipePaths,
  smallLimits,
  smallQuota,
  alarms,
];

export const caseName = (group: Group, item: Case): string => `${group.name}: ${item.name}`;
