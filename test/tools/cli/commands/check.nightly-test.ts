// `check perf|datascale` and `completion`, run in this process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { progressLine } from "../../../../tools/cli/client/progress-bar.ts";
import { Latencies } from "../../../../tools/cli/load/load-run.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

test("check reports a verdict and deletes its keys", async (t) => {
  const member = await startLocalMember(tempDir(t));
  t.after(() => member.close());
  const run = (...args: string[]) => runInProcess(["--endpoints", member.clientUrls[0]!, ...args]);

  const perf = await run("check", "perf", "--duration=500ms", "--auto-compact");
  const shown = perf.stdout.toString().replace(/\d+(\.\d+)?/g, "N");
  // The check may fail on a busy machine, so only the output format is compared.
  assert.match(
    shown,
    /^Compacting with revision N\nCompacted with revision N\n(PASS|FAIL): Throughput [a-z ]+:? N writes\/s\n.*lowest request took.* Ns\n.*(Stddev is|Stddev too high:) Ns\n(PASS|FAIL)\n$/,
  );
  assert.equal(perf.status, shown.endsWith("\nPASS\n") ? 0 : 1);

  const scale = await run("check", "datascale", "--keys=200");
  assert.match(
    scale.stdout.toString(),
    /^Start data scale check for work load \[200 key-value pairs, 1024 bytes per key-value, 50 concurrent clients\]\.\nPASS: Approximate system memory used : -?[\d.]+ MB\.\n$/,
  );
  assert.equal((await run("get", "/etcdctl", "--prefix", "--keys-only")).stdout.length, 0);

  await run("put", "/etcdctl-check-perf/mine", "x");
  const refused = await run("check", "perf");
  assert.equal(refused.status, 3);
  assert.match(refused.stderr, /has keys\. Delete with quorate del --prefix \/etcdctl-check-perf\/ first/);
});

test("latency statistics are computed incrementally", () => {
  const latencies = new Latencies();
  for (const latencyMs of [2, 4, 4, 4, 5, 5, 7, 9]) latencies.add(latencyMs);
  latencies.elapsedMs = 2000;
  const { count, perSecond, slowestMs, deviationMs } = latencies;
  assert.deepEqual([count, perSecond, slowestMs, deviationMs], [8, 4, 9, 2]);
});

test("the progress line shows the remaining time", () => {
  assert.equal(
    progressLine(0.5, "30 of 60 seconds", 30_000),
    `${"█".repeat(15)}${"░".repeat(15)} 50 %  30 of 60 seconds, 30 s left`,
  );
});

test("completion prints a script for each shell and suggests the next words", async () => {
  for (const shell of ["bash", "zsh", "fish", "powershell"]) {
    const { status, stdout } = await runInProcess(["completion", shell]);
    assert.deepEqual([status, stdout.includes("quorate completion words")], [0, true], shell);
  }
  const words = async (...typed: string[]): Promise<string> =>
    (await runInProcess(["completion", "words", "--", ...typed])).stdout.toString();
  assert.equal(await words("check", ""), "datascale\nperf\n");
  assert.equal(await words("make-mirror", "--dest-p"), "--dest-prefix\n--dest-password\n");
});
