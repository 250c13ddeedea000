// Liveness of the watch stream, and the staleness that watches report.
import assert from "node:assert/strict";
import { simulate } from "../support/simulation.ts";

for (const kind of ["tcp", "http2"] as const) {
  simulate(`a watch resumes when its member resets the connection of a ${kind} balancer`, async (simulation) => {
    const balancer = simulation.balancer(kind);
    const client = await simulation.connect({ endpoints: balancer.endpoint });
    const writer = await simulation.connect();
    const watch = client.watch("key");
    await watch.ready;
    for (const route of balancer.routes) route.cut();
    const { revision } = await writer.kv.put("key", "value");
    assert.equal((await watch.next()).value?.revision, revision);
    assert.equal((await client.kv.get("key"))?.value, "value");
  });
}
