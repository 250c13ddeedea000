// A short fuzzer run. Use fuzz-main.js for longer ones.
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { KeysFuzzer } from "./fuzz.ts";

test("fuzz: /v2/keys matches a reference model and responds to every request", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  await using member = await startLocalMember(tempDir(t), undefined, ["--enable-v2"]);
  const fuzzer = new KeysFuzzer(member.clientUrls[0]!, seed);
  t.after(() => fuzzer.close());
  for (let i = 0; i < iterations(200, 5_000); i++) await fuzzer.askThree();
});
