// Fuzzes a member's plain HTTP: `npm run fuzz -- gateway [REQUESTS] [SEED]`. Prints the seed first; request N
// of a run has seed SEED + N.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ProgressBar } from "../../../../../tools/cli/client/progress-bar.ts";
import { runFuzz } from "./run.ts";

const count = Number(process.argv[2] ?? 300_000);
const seed = Number(process.argv[3] ?? Math.floor(Math.random() * 2 ** 31));
console.log(`fuzzing the gateway with ${count} requests from seed ${seed}`);
const progress = new ProgressBar("fuzzing");
const folder = mkdtempSync(join(tmpdir(), "quorate-fuzz-"));
try {
  const { statuses, residentBytesMax } = await runFuzz(folder, count, seed, (done) =>
    progress.update(done / count, `${done} requests`),
  );
  progress.clear();
  const found = [...statuses]
    .sort(([one], [other]) => one - other)
    .map(([status, times]) => `${times} ${status || "silent"}`);
  console.log(`no fault found: ${found.join(", ")}; ${Math.round(residentBytesMax / 1024 / 1024)} MiB at most`);
} finally {
  rmSync(folder, { recursive: true, force: true });
}
