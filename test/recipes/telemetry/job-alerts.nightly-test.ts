// Runs the guide's alert rules for jobs on synthetic series with promtool, whose clock starts at 0.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { findProgram } from "../../server/metrics/deployed.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

const failedAt = "quorate_job_last_repeated_failure_timestamp_seconds";
const eventAt = "quorate_job_last_event_timestamp_seconds";
const nextRun = "quorate_schedule_next_run_timestamp_seconds";

/** The alert, whether it fires after 120 minutes, the metric, and one sample per minute for each instance. */
const cases = [
  ...(
    [
      ["JobKeepsFailing", failedAt],
      ["JobsNotProgressing", eventAt],
    ] as const
  ).flatMap(([alert, metric]) => [
    [alert, true, metric, ["_x100 6000x20"]] as const,
    // Every failure ends the process, whose successor has the same labels.
    [alert, true, metric, ["0+60x120"]] as const,
    // The process has gone.
    [alert, true, metric, ["_x70 4200 stale"]] as const,
    [alert, false, metric, ["_x10 600x110"]] as const,
    // A scrape failed an hour ago, and a new process exports an old time.
    [alert, false, metric, ["_x10 600x49 stale 600x60", "_x110 600x10"]] as const,
  ]),
  // The only instance has gone, or a run blocks it.
  ["ScheduleOverdue", true, nextRun, ["60+60x30 stale"]],
  ["ScheduleOverdue", true, nextRun, ["1800x120"]],
  ["ScheduleOverdue", false, nextRun, ["60+60x120"]],
  // Another instance has taken over.
  ["ScheduleOverdue", false, nextRun, ["60+60x30 stale", "_x31 1920+60x89"]],
  // Nothing runs it, but no slot is due yet.
  ["ScheduleOverdue", false, nextRun, ["86400x30 stale"]],
] as const;

test("the guide's alerts report a job that keeps failing and a schedule that nothing runs", async (t) => {
  const page = readFileSync(join(repositoryRoot, "docs/guide/monitoring.md"), "utf8");
  const directory = tempDir(t);
  const rulesPath = join(directory, "rules.yml");
  writeFileSync(rulesPath, /```yaml\n(groups:.*?)```/s.exec(page)![1]!);
  const tests = cases.map(([alert, isFiring, metric, instances]) => ({
    name: `${alert}: ${instances.join(" and ")}`,
    interval: "1m",
    input_series: instances.map((values, index) => ({ series: `${metric}{job="api",instance="${index}"}`, values })),
    promql_expr_test: [
      {
        expr: `count(ALERTS{alertname="${alert}", alertstate="firing"})`,
        eval_time: "120m",
        exp_samples: isFiring ? [{ labels: "{}", value: 1 }] : [],
      },
    ],
  }));
  const path = join(directory, "tests.yml");
  writeFileSync(path, JSON.stringify({ rule_files: [rulesPath], evaluation_interval: "1m", tests }));
  await mustRun(await findProgram("promtool"), ["test", "rules", path], { timeoutMs: 300_000 });
});
