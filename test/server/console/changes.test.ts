// The live view of a prefix is of now, however much is written and however slowly the page reads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { followChanges } from "../../../server/console/keys/changes.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";

for (const target of targets()) {
  test(`${target.name}: what was written while a page did not read comes as one line, with the newest`, async (context) => {
    const member = await target.start();
    context.after(() => member.dispose());
    await using client = await connect(member.endpoint);
    const lines = followChanges(client, "a/", systemClock, context.signal);
    await lines.next();
    let revision = 0n;
    for (let index = 0; index < 130; index++) ({ revision } = await client.kv.put("a/key", `${index}`));
    await waitFor("all has arrived", () => client.inspect().watches[0]?.received === `${revision}`);
    const { changes, left } = (await lines.next()).value;
    assert.deepEqual([changes.length, left, changes.at(-1).value], [100, 30, "129"]);
    await lines.return(undefined);
    assert.deepEqual(client.inspect().watches, []);
  });
}
