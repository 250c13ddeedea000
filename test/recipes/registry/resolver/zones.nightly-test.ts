// Tests of endpoint filters and zone preference.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { z } from "zod";
import { type GrpcResolverOptions, Registry, type Resolver, registerGrpcResolver } from "../../../../recipes/index.ts";
import { InvalidArgumentError, QuorateError } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { tally } from "../backends.ts";

/** Who is picked, over so many calls that went well. */
function picked<M>(resolver: Resolver<M>, calls = 12): string {
  const found = Array.from({ length: calls }, () => {
    const { endpoint, end } = resolver.pick();
    end();
    return endpoint.address;
  });
  return [...new Set(found)].sort().join(" ");
}

const servers: grpc.Server[] = [];
after(() => {
  for (const server of servers) server.forceShutdown();
});

const path = "/test.Service/WhoAmI";
const identity = (bytes: Buffer): Buffer => bytes;
const whoami: grpc.MethodDefinition<Buffer, Buffer> = {
  path,
  requestStream: false,
  responseStream: false,
  requestSerialize: identity,
  requestDeserialize: identity,
  responseSerialize: identity,
  responseDeserialize: identity,
};

/** Answers with a name. */
async function startNamed(
  name: string,
  address = "127.0.0.1:0",
): Promise<{ readonly server: grpc.Server; readonly address: string }> {
  const server = new grpc.Server();
  servers.push(server);
  server.addService(
    { whoami },
    { whoami: (_: unknown, callback: grpc.sendUnaryData<Buffer>) => callback(null, Buffer.from(name)) },
  );
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(address, grpc.ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  return { server, address: `127.0.0.1:${port}` };
}

function call(client: grpc.Client): Promise<string> {
  const metadata = new grpc.Metadata({ waitForReady: true });
  return new Promise((resolve, reject) => {
    const deadline = Date.now() + 20_000;
    client.makeUnaryRequest(path, identity, identity, Buffer.alloc(0), metadata, { deadline }, (error, answer) =>
      error === null ? resolve(String(answer)) : reject(error),
    );
  });
}

let schemes = 0;

eachTarget((world) => {
  test("the zone is stored in metadata, survives updates and is independent of the schema", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const one = await registry.register({ service, address: "a:1", zone: "eu-1", metadata: { version: 1 } });
    await one.update({ metadata: { version: 2 } });
    const two = await registry.register({ service, address: "b:1", zone: "eu-2" });
    await client.kv.put(`services/${service}/go`, JSON.stringify({ Op: 0, Addr: "c:1", Metadata: { zone: "eu-3" } }));
    const stored = JSON.parse((await client.kv.get(one.key))!.value) as { readonly Metadata: unknown };
    assert.deepEqual(stored.Metadata, { version: 2, zone: "eu-1" });
    const metadata = z.object({ version: z.number().default(0) });
    await using resolver = await registry.resolve(service, { metadataSchema: metadata });
    assert.deepEqual(
      resolver.endpoints.map(({ zone, metadata }) => [zone, metadata]),
      [
        ["eu-1", { version: 2 }],
        ["eu-2", { version: 0 }],
        ["eu-3", { version: 0 }],
      ],
    );
    await Promise.all([one.close(), two.close()]);
    for (const wrong of [{ zone: "" }, { zone: "eu-1", metadata: "text" }]) {
      assert(
        (await rejection(registry.register({ service, address: "a:1", ...wrong }))) instanceof InvalidArgumentError,
      );
    }
  });

  test("only instances that pass the filter are shown and picked, also after they have changed", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const register = (address: string, version: number) =>
      registry.register({ service, address, metadata: { version } });
    const [old, young] = await Promise.all([register("a:1", 1), register("b:1", 2)]);
    await using resolver = await registry.resolve(service, {
      metadataSchema: z.object({ version: z.number() }),
      filter: ({ metadata }) => metadata.version >= 2,
    });
    assert.equal(picked(resolver), "b:1");
    await old.update({ metadata: { version: 3 } });
    await waitFor("the other passes too", () => picked(resolver) === "a:1 b:1");
    await Promise.all([old.update({ metadata: { version: 1 } }), young.update({ metadata: { version: 1 } })]);
    await waitFor("none passes", () => resolver.endpoints.length === 0);
    assert.throws(
      () => resolver.pick(),
      (error) =>
        error instanceof QuorateError &&
        /no instances under "services\/.+" that match `filter` \(2 excluded\)/.test(error.message),
    );
    await Promise.all([old.close(), young.close()]);
  });

  test("calls stay in the zone while it has a usable instance, and return to it", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const register = (address: string, zone: string) => registry.register({ service, address, zone });
    const [a, b, c, d] = await Promise.all([
      register("a:1", "eu-1"),
      register("b:1", "eu-1"),
      register("c:1", "eu-2"),
      register("d:1", "us-1"),
    ]);
    const ejection = { duration: 1e7, maxDuration: 1e7, maxPercent: 100 };
    await using resolver = await registry.resolve(service, { preferredZones: ["eu-1", "eu-2"], ejection });
    await using stranger = await registry.resolve(service, { preferredZones: ["asia-1"] });
    assert.equal(resolver.endpoints.length, 4);
    assert.equal(picked(resolver), "a:1 b:1");
    assert.equal(picked(stranger), "a:1 b:1 c:1 d:1");
    const fail = async (address: string): Promise<void> => {
      for (;;) {
        const { endpoint, end } = resolver.pick();
        if (endpoint.address === address) return end("unreachable");
        end();
      }
    };
    await fail("a:1");
    assert.equal(picked(resolver), "b:1");
    await fail("b:1");
    assert.equal(picked(resolver), "c:1", "the next nearest");
    await fail("c:1");
    assert.equal(picked(resolver), "d:1", "anybody");
    // Registering again resets the failure history.
    await b.drain();
    await b.resume();
    await waitFor("the zone is served again", () => picked(resolver) === "b:1");
    await b.update({ weight: 0 });
    await waitFor("weight 0 gets no calls", () => picked(resolver) === "d:1");
    await Promise.all([a, b, c, d].map((registration) => registration.close()));
  });

  test("a gRPC channel spills over from a depleted zone, and leaves a zone that refuses connections", async () => {
    const registry = new Registry(await world.connect());
    const service = `${world.prefix()}svc`;
    const [near, far] = await Promise.all([startNamed("near"), startNamed("far")]);
    await using _near = await registry.register({ service, address: near.address, zone: "eu-1" });
    await using remote = await registry.register({ service, address: far.address, zone: "eu-2", weight: 7 });
    const scheme = `zone${++schemes}`;
    registerGrpcResolver(grpc, registry, { scheme, preferredZones: ["eu-1"] });
    const client = new grpc.Client(`${scheme}:///${service}`, grpc.credentials.createInsecure());
    const nearCallsAre = (count: number) => async () => (await tally(10, () => call(client)))["near"] === count;
    try {
      await waitFor("a fifth of the calls stay", nearCallsAre(2));
      await remote.update({ weight: 1 });
      await waitFor("all calls stay", nearCallsAre(10));
      near.server.forceShutdown();
      await waitFor("calls leave the zone", async () => (await call(client).catch(() => "")) === "far");
      await startNamed("near", near.address);
      await waitFor("calls return", nearCallsAre(10));
    } finally {
      client.close();
    }
  });

  test("a gRPC channel stays in its zone while it has instances, and pick_first fails over", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const [near, far] = await Promise.all([startNamed("near"), startNamed("far")]);
    const [one, two] = await Promise.all([
      registry.register({ service, address: near.address, zone: "eu-1" }),
      registry.register({ service, address: far.address, zone: "eu-2" }),
    ]);
    const channelWith = (more: Partial<GrpcResolverOptions> = {}): grpc.Client => {
      const scheme = `zone${++schemes}`;
      registerGrpcResolver(grpc, registry, { scheme, preferredZones: ["eu-1"], ...more });
      return new grpc.Client(`${scheme}:///${service}`, grpc.credentials.createInsecure());
    };
    const [all, first, choosy] = [
      channelWith(),
      channelWith({ serviceConfig: { loadBalancingConfig: [{ pick_first: {} }] } }),
      channelWith({ filter: ({ zone }) => zone !== "eu-1" }),
    ];
    try {
      for (let index = 0; index < 6; index++) {
        assert.deepEqual([await call(all), await call(first), await call(choosy)], ["near", "near", "far"]);
      }
      near.server.forceShutdown();
      await waitFor("it tries the next", async () => (await call(first).catch(() => "")) === "far");
      await one.close();
      await waitFor("nobody is listed there", async () => (await call(all).catch(() => "")) === "far");
    } finally {
      all.close();
      first.close();
      choosy.close();
      await two.close();
    }
  });
});
