// The event stream of a prefix stays current under heavy writes and with a slow reader.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect } from "../../../sdk/index.ts";
import { watchChanges } from "../../../tools/console/keys/changes.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";

for (const target of targets()) {
  test(`${target.name}: events written while the client is not reading arrive as one message with the newest events`, async (context) => {
    const member = await target.start();
    context.after(() => member.dispose());
    await using client = await connect(member.endpoint);
    const lines = watchChanges(client, "a/", systemClock, context.signal);
    await lines.next();
    let revision = 0n;
    for (let index = 0; index < 130; index++) ({ revision } = await client.kv.put("a/key", `${index}`));
    await waitFor("all events are received", () => client.inspect().watches[0]?.received === `${revision}`);
    const { changes, left } = (await lines.next()).value;
    assert.deepEqual([changes.length, left, changes.at(-1).value], [100, 30, "129"]);
    await lines.return(undefined);
    assert.deepEqual(client.inspect().watches, []);
  });
}
