// A scenario breaks a healthy cluster, checks the diagnosis, and follows the advice. The runner then checks that the
// cluster has recovered.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import type { Finding } from "../../../tools/diagnostics/index.ts";
import { isLongRun } from "../../support/iterations.ts";
import type { Requirement } from "../../support/requirements.ts";
import { DoctorCluster, type DoctorClusterOptions } from "./doctor-cluster.ts";

export interface Scenario {
  readonly title: string;
  /** Whether the scenario also runs without QUORATE_LONG. */
  readonly isInCi?: boolean;
  /** Whether etcd can be broken in the same way. */
  readonly isForEtcd?: boolean;
  run(cluster: DoctorCluster): Promise<void>;
}

/** Runs scenarios in turn on one cluster, which is replaced only after a failure. */
export function describeScenarios(
  title: string,
  options: DoctorClusterOptions,
  all: readonly Scenario[],
  requirement?: Requirement,
): void {
  const scenarios = all.filter(({ isInCi }) => isLongRun || isInCi);
  if (scenarios.length === 0) return;
  describe(title, { concurrency: 1, ...requirement }, () => {
    let shared: DoctorCluster | undefined;
    after(() => shared?.[Symbol.asyncDispose]());
    for (const scenario of scenarios) {
      test(scenario.title, async () => {
        const cluster = shared ?? (await DoctorCluster.start(options));
        shared = undefined;
        try {
          await scenario.run(cluster);
          await cluster.assertHealthy();
          shared = cluster;
        } finally {
          if (shared === undefined) await cluster[Symbol.asyncDispose]();
        }
      });
    }
  });
}

/** Returns the first group of `pattern` in a finding's text, so that a test does what the operator reads. */
export const quoted = ({ text }: Finding, pattern: RegExp): string =>
  pattern.exec(text)?.[1] ?? assert.fail(`"${text}" does not match ${pattern}`);
