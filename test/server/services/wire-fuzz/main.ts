// Fuzzes every RPC of a member: `npm run fuzz -- wire [REQUESTS] [SEED]`. Prints the seed first; request N of a run has seed
// SEED + N.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ProgressBar } from "../../../../tools/cli/client/progress-bar.ts";
import { runWireFuzz } from "./run.ts";

const count = Number(process.argv[2] ?? 1_000_000);
const seed = Number(process.argv[3] ?? Math.floor(Math.random() * 2 ** 31));
console.log(`fuzzing all RPCs with ${count} requests from seed ${seed}`);
const progress = new ProgressBar("fuzzing");
const folder = mkdtempSync(join(tmpdir(), "quorate-fuzz-"));
try {
  const { endings, residentBytesMax } = await runWireFuzz(folder, count, seed, (done) =>
    progress.update(done / count, `${done} requests`),
  );
  progress.clear();
  for (const [said, times] of [...endings].sort((one, other) => other[1] - one[1]).slice(0, 40))
    console.log(`${String(times).padStart(8)} ${said === "" ? "OK" : said}`);
  console.log(`no fault found; ${Math.round(residentBytesMax / 1024 / 1024)} MiB at most`);
} finally {
  rmSync(folder, { recursive: true, force: true });
}
