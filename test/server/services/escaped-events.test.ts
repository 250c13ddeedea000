// JSON takes six bytes for a control character. An HTTP stream that is not read must be charged for that text.
import assert from "node:assert/strict";
import { connect as connectHttp2 } from "node:http2";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";

const valueBytes = 1_200_000;

for (const path of ["/events?prefix=", "/events?prefix=&revision=1", "/v2/keys/a?wait=true&stream=true&waitIndex=1"]) {
  test(`${path} is charged for the JSON of an event until its client leaves`, async (t) => {
    await using member = await startLocalMember(join(tempDir(t), "a"), undefined, ["--enable-v2"]);
    const url = member.clientUrls[0]!;
    await using client = await connect(url);
    await client.kv.put("/v2/keys/a", "\0".repeat(valueBytes));
    const chargedBytes = async (): Promise<number> => {
      const metrics = await (await fetch(`${url}/metrics`)).text();
      return Number(/^quorate_memory_pool_used_bytes\{pool="large_responses"\} (\d+)$/m.exec(metrics)![1]);
    };
    const session = connectHttp2(url);
    try {
      const stream = session.request({ ":path": path });
      await waitFor("the event is being sent", () => stream.read(0) === null && stream.readableLength > 10_000);
      // The transport charges its own copy of the text.
      const copies = (await chargedBytes()) / (6 * valueBytes);
      assert(copies >= 2, `${copies} copies of the text are charged`);
    } finally {
      session.destroy();
    }
    await waitFor("nothing is charged", async () => (await chargedBytes()) === 0);
  });
}
