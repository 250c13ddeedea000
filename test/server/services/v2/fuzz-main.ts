// Fuzzes `/v2/keys`: `npm run fuzz -- v2 [REQUESTS] [SEED]`. Prints the seed first.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startLocalMember } from "../../../support/local-member.ts";
import { KeysFuzzer } from "./fuzz.ts";

const count = Number(process.argv[2] ?? 100_000);
const seed = Number(process.argv[3] ?? Math.floor(Math.random() * 2 ** 31));
console.log(`${count} requests from seed ${seed}`);
const folder = mkdtempSync(join(tmpdir(), "quorate-fuzz-v2-"));
const member = await startLocalMember(folder, undefined, ["--enable-v2"]);
const fuzzer = new KeysFuzzer(member.clientUrls[0]!, seed);
try {
  for (let done = 3; done < count; done += 3) {
    await fuzzer.askThree();
    if (done % 9_000 === 0) console.log(`${done} done, ${Math.round(process.memoryUsage().rss / 1024 / 1024)} MiB`);
  }
  console.log("no fault found");
} finally {
  fuzzer.close();
  await member.close();
  rmSync(folder, { recursive: true });
}
