// One member fails while a client reads at a steady rate. No read fails, however many are in flight.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { type ClientOptions, connect } from "../../../sdk/index.ts";
import type { Route } from "../../robustness/sim/recipes/client-network.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

interface Topology {
  readonly options: Partial<ClientOptions>;
  /** The client's first calls take the first route. */
  readonly routes: readonly Route[];
}

const followersFirst = ({ world }: Simulation) =>
  [...world.members.values()].sort((a, b) => Number(a === leaderOf(world)) - Number(b === leaderOf(world)));

const list =
  (loadBalancingPolicy: "pickFirst" | "roundRobin") =>
  (simulation: Simulation): Topology => {
    const routes = followersFirst(simulation).map((member) => simulation.route(member));
    return { routes, options: { endpoints: routes.map(({ endpoint }) => endpoint), loadBalancingPolicy } };
  };

const balanced =
  (kind: "tcp" | "http2" | "sticky-http2") =>
  (simulation: Simulation): Topology => {
    const { routes, endpoint } = simulation.balancer(kind, followersFirst(simulation));
    // The proxy's health check. Without one, it may choose the faulty member for every attempt of a read.
    if (kind === "http2") void sleep(3000).then(() => (routes[0]!.isRefusing = true));
    return { routes, options: { endpoints: endpoint, followMembership: false } };
  };

const topologies = {
  pickFirst: list("pickFirst"),
  roundRobin: list("roundRobin"),
  "a TCP balancer": balanced("tcp"),
  "an HTTP/2 proxy": balanced("http2"),
  "a sticky HTTP/2 proxy": balanced("sticky-http2"),
};

const faults: Record<string, (route: Route, simulation: Simulation) => void | Promise<void>> = {
  hangs: (route) => route.blackhole(),
  "hangs and is killed": async (route) => {
    route.blackhole();
    await sleep(2000);
    route.refuse();
  },
  "is partitioned": ({ member }, { world: { members, network } }) => {
    for (const id of members.keys()) {
      network.cut(member.id, id);
      network.cut(id, member.id);
    }
  },
};

for (const [topology, create] of Object.entries(topologies)) {
  for (const [fault, inject] of Object.entries(faults)) {
    simulate(`no read fails when a follower ${fault}, with ${topology}`, async (simulation) => {
      const { options, routes } = create(simulation);
      const client = await simulation.connect(options);
      await client.kv.get("key");
      void inject(routes[0]!, simulation);
      const errors: Promise<string | undefined>[] = [];
      for (let count = 0; count < 200; count++) {
        errors.push(client.kv.get("key").then(() => undefined, String));
        await sleep(15);
      }
      assert.deepEqual(new Set(await Promise.all(errors)), new Set([undefined]));
    });
  }
}

test("retries on an overloaded etcd member stay within the budget, although some reads succeed", async (t) => {
  let reads = 0;
  const server = createServer().on("stream", async (stream: ServerHttp2Stream, { ":path": path }) => {
    const headers = { ":status": 200, "content-type": "application/grpc" };
    const fail = (status: number, message: string): void =>
      stream.respond({ ...headers, "grpc-status": status, "grpc-message": message }, { endStream: true });
    stream.resume();
    if (path !== "/etcdserverpb.KV/Range") return fail(12, "unimplemented");
    if (reads++ % 10 !== 0) return sleep(100).then(() => fail(14, "etcdserver: request timed out"));
    stream.respond(headers, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": 0 })).end(Buffer.alloc(5));
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  await using client = await connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const calls: Promise<unknown>[] = [];
  for (let count = 0; count < 200; count++) {
    calls.push(client.kv.get("key").catch(() => undefined));
    await sleep(2);
  }
  await Promise.all(calls);
  assert(reads < 240, `${reads} requests for 200 reads`);
});
