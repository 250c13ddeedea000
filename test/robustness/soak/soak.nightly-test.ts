// A short run of `npm run tool -- soak`.
import { test } from "node:test";
import { searchSeed } from "../../support/seed.ts";
import { soak } from "./soak.ts";

test("members on LMDB match the model under random requests and maintenance", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  await soak({
    seed,
    durationSeconds: 45,
    maxLiveBytes: 64 * 2 ** 20,
    onRound: (record) => t.diagnostic(JSON.stringify(record)),
  });
});
