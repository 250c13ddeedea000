// The registry as a member list: instances that have an ID and no port, and the reason for each removal.
import assert from "node:assert/strict";
import { Registry, type Resolver } from "../../../recipes/index.ts";
import { outage } from "../../support/outage.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";

const service = "workers";
const member = (id: string) => ({ service, id, address: "host" });
const ids = ({ endpoints }: Resolver): string => endpoints.map(({ id }) => id).join(" ");

/** Records one entry per removed member, because concurrent changes may be batched. */
function recordRemovals(resolver: Resolver): string[] {
  const seen: string[] = [];
  resolver.on("change", ({ removed, expired }) => {
    for (const endpoint of removed) seen.push(`${endpoint.id} ${expired.includes(endpoint) ? "expired" : "left"}`);
  });
  return seen;
}

simulate("a partitioned member expires and returns, and one that deregisters does not expire", async (world) => {
  const cut = await world.start();
  const direct = new Registry(await world.connect());
  const registry = new Registry(cut.client, { session: { ttl: "5s" } });
  const a = await registry.register({ ...member("a"), metadata: 1 });
  const b = await direct.register(member("b"));
  await using list = await direct.resolve(service, { keepLast: 0 });
  await using own = await registry.resolve(service, { keepLast: 0 });
  const seen = recordRemovals(list);
  cut.proxy.refuse();
  await waitFor("the others see it go", () => ids(list) === "b");
  assert.equal(ids(own), "a b", "a partitioned member keeps its last list");
  cut.proxy.heal();
  await waitFor("it is back", () => ids(list) === "a b" && a.state === "registered");
  assert.equal(list.endpoints[0]?.metadata, 1);
  await b.close();
  await a.close();
  await waitFor("both have left", () => ids(list) === "");
  assert.deepEqual(seen.sort(), ["a expired", "a left", "b left"]);
});

for (const end of ["keepLast elapses", "another member registers"]) {
  simulate(`a member that is kept after an outage is reported as expired when ${end}`, async (world) => {
    const cut = await world.start();
    const direct = await world.connect();
    const { id: leaseId } = await direct.lease.grant({ ttl: "1h" });
    await direct.kv.put(`services/${service}/a`, JSON.stringify({ Op: 0, Addr: "host" }), { leaseId });
    const b = await new Registry(direct).register(member("b"));
    await using list = await new Registry(cut.client).resolve(service, { keepLast: "10s" });
    const seen = recordRemovals(list);
    await outage(cut.proxy, list, () => b.close().then(() => direct.lease.revoke(leaseId)));
    await waitFor("only the expired member is kept", () => ids(list) === "a");
    assert.deepEqual(seen, ["b left"]);
    if (end === "another member registers") await new Registry(direct).register(member("c"));
    await waitFor("it is dropped", () => seen.length === 2);
    assert.deepEqual(seen, ["b left", "a expired"]);
  });
}
