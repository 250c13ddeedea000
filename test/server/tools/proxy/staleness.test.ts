// The proxy relays probes without the list of watches that are behind, so the member must report its own backlog.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { stalls } from "../../../support/delivery-stalls.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { startProxy } from "./support.ts";

for (const [stage, stall] of Object.entries(stalls)) {
  test(`a watch through the proxy is stale during ${stage}`, async (t) => {
    await using server = await startTestServer();
    await using writer = await connect({ endpoints: server.endpoint });
    await Promise.all(Array.from({ length: 1100 }, (_, index) => writer.kv.put(`unrelated/${index}`, "")));
    const proxy = await startProxy(t, server.endpoint);
    await using client = await connect({ endpoints: proxy.url });
    const view = client.watchCollection({ prefix: "app/" });
    await waitFor("the view is current", () => view.staleForMs() === 0);
    using stalled = stall([StateMachine.prototype]);
    const deleted = writer.kv.delete({ prefix: "unrelated/" }, { timeout: "60s" });
    await waitFor("the delete has begun", async () => (await writer.kv.get("unrelated/0")) === undefined);
    await writer.kv.put("app/key", "new");
    // Lower bounds, which load cannot violate.
    await sleep(4000);
    assert.equal(view.get("app/key"), undefined);
    assert(view.staleForMs() >= 3900, `reported ${view.staleForMs()} ms`);
    stalled[Symbol.dispose]();
    await deleted;
    await waitFor("the view is current again", () => view.get("app/key") !== undefined && view.staleForMs() === 0);
  });
}
