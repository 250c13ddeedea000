// A member reports its lag and its backlog in the response to a probe. That must also work if proxies relay the probe,
// which drop the list of watches that are behind, and add their namespaces to its range.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { Replica } from "../../../server/core/replica/replica.ts";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { stalls } from "../../support/delivery-stalls.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { startProxy } from "./support.ts";

/** The namespace of each proxy, from the member to the client. */
const routes = {
  "the proxy": [""],
  "a namespace": ["tenant/"],
  "nested namespaces": ["tenant/", "team/"],
};

async function connectThrough(t: TestContext, memberUrl: string, namespaces: readonly string[]) {
  let url = memberUrl;
  for (const namespace of namespaces) ({ url } = await startProxy(t, url, { namespace: Buffer.from(namespace) }));
  return connect({ endpoints: url });
}

for (const [route, namespaces] of Object.entries(routes)) {
  for (const [stage, stall] of Object.entries(stalls)) {
    test(`a watch through ${route} is stale during ${stage}`, async (t) => {
      await using server = await startTestServer();
      await using writer = await connect({ endpoints: server.endpoint });
      await Promise.all(Array.from({ length: 1100 }, (_, index) => writer.kv.put(`unrelated/${index}`, "")));
      await using client = await connectThrough(t, server.endpoint, namespaces);
      const view = client.watchCollection({ prefix: "app/" });
      await waitFor("the view is current", () => view.staleForMs() === 0);
      using stalled = stall([StateMachine.prototype]);
      const deleted = writer.kv.delete({ prefix: "unrelated/" }, { timeout: "60s" });
      await waitFor("the delete has begun", async () => (await writer.kv.get("unrelated/0")) === undefined);
      await writer.kv.put(`${namespaces.join("")}app/key`, "new");
      // Lower bounds, which load cannot violate.
      await sleep(4000);
      assert.equal(view.get("app/key"), undefined);
      assert(view.staleForMs() >= 3900, `reported ${view.staleForMs()} ms`);
      stalled[Symbol.dispose]();
      await deleted;
      await waitFor("the view is current again", () => view.get("app/key") !== undefined && view.staleForMs() === 0);
    });
  }

  test(`a watch through ${route} is stale while its member reaches no quorum`, async (t) => {
    await using server = await startTestServer();
    await using client = await connectThrough(t, server.endpoint, namespaces);
    const view = client.watchCollection({ prefix: "app/" });
    await waitFor("the view is current", () => view.staleForMs() === 0);
    const barrier = t.mock.method(Replica.prototype, "readBarrier", () => new Promise<void>(() => undefined));
    await sleep(4000);
    assert(view.staleForMs() >= 3900, `reported ${view.staleForMs()} ms`);
    barrier.mock.restore();
    await waitFor("the view is current again", () => view.staleForMs() === 0);
  });
}
