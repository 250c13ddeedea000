// Tests of the load-balancing defaults of resolvers and of the grpc-js name resolver.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { z } from "zod";
import { type GrpcResolverOptions, Registry, type Resolver, registerGrpcResolver } from "../../../../recipes/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { callUnary, startGrpc, startHttp, tally } from "../backends.ts";

const forever = { duration: 1e7, maxDuration: 1e7 };
const shares = (resolver: Resolver, count: number) => tally(count, () => resolver.run(async ({ host }) => host));
const startNamed = (name: string) => startGrpc((_, reply) => reply(null, name));
const failConcurrently = (resolver: Resolver, error: unknown) =>
  Promise.allSettled(Array.from({ length: 24 }, () => resolver.run(() => Promise.reject(error))));

let schemes = 0;

function clientOf(registry: Registry, service: string, options: GrpcResolverOptions, channel: grpc.ClientOptions = {}) {
  const scheme = `balancing${++schemes}`;
  registerGrpcResolver(grpc, registry, { scheme, ...options });
  const client = new grpc.Client(`${scheme}:///${service}`, grpc.credentials.createInsecure(), channel);
  return Object.assign(client, { [Symbol.dispose]: () => client.close() });
}

eachTarget((world) => {
  async function setUp(weights: readonly number[] = []) {
    const registry = new Registry(await world.connect());
    const service = `${world.prefix()}s`;
    for (const [index, weight] of weights.entries()) {
      await registry.register({ service, address: `${"abc"[index]}:1`, weight });
    }
    return { registry, service };
  }

  test("a gRPC service config without a load-balancing policy keeps round robin", async () => {
    const { registry, service } = await setUp();
    using a = await startNamed("a");
    using b = await startNamed("b");
    for (const { address } of [a, b]) await registry.register({ service, address });
    const retryPolicy = {
      maxAttempts: 3,
      initialBackoff: "0.01s",
      maxBackoff: "0.1s",
      backoffMultiplier: 2,
      retryableStatusCodes: ["UNAVAILABLE"],
    };
    using client = clientOf(registry, service, { serviceConfig: { methodConfig: [{ name: [{}], retryPolicy }] } });
    await waitFor("both are called", async () => (await tally(4, () => callUnary(client, "get")))["a"] === 2);
  });

  test("a gRPC method timeout applies, whether it is set on the resolver or on the channel", async () => {
    const { registry, service } = await setUp();
    using silent = await startGrpc(() => undefined);
    await registry.register({ service, address: silent.address });
    const serviceConfig = { methodConfig: [{ name: [{}], timeout: "0.05s" }] };
    using viaResolver = clientOf(registry, service, { serviceConfig });
    using viaChannel = clientOf(registry, service, {}, { "grpc.service_config": JSON.stringify(serviceConfig) });
    for (const client of [viaResolver, viaChannel]) {
      const deadline = Date.now() + 20_000;
      const error = await rejection(callUnary(client, "get", "request", { deadline }));
      assert.match(error.message, /DEADLINE_EXCEEDED/);
      assert.doesNotMatch(error.message, /after (19|2\d)\.|NaN/, "the deadline of the call must not be the cause");
    }
  });

  test("the gRPC resolver dials ports.grpc, which a metadata schema does not strip", async () => {
    const { registry, service } = await setUp();
    using http = await startHttp((_, response) => response.end());
    using named = await startNamed("grpc");
    await registry.register({ service, address: http.address, metadata: { ports: { grpc: named.port } } });
    await using resolver = await registry.resolve(service, { metadataSchema: z.object({}) });
    assert.equal(resolver.endpoints[0]?.ports.get("grpc"), named.port);
    using client = clientOf(registry, service, {});
    assert.equal(await callUnary(client, "get", "request", { deadline: Date.now() + 20_000 }), "grpc");
  });

  test("the default strategy honors weights exactly", async () => {
    const { registry, service } = await setUp([99, 1, 0]);
    await using resolver = await registry.resolve(service);
    assert.deepEqual(await shares(resolver, 900), { a: 891, b: 9 });
  });

  test("errors of the request do not eject instances", async () => {
    const { registry, service } = await setUp([1, 1, 1]);
    await using resolver = await registry.resolve(service, { ejection: forever });
    const withFields = (fields: object) => Object.assign(new Error("not found"), fields);
    for (const error of [
      withFields({ status: 404 }),
      withFields({ statusCode: 404 }),
      withFields({ response: { status: 404 } }),
      withFields({ code: grpc.status.NOT_FOUND, details: "" }),
    ]) {
      await failConcurrently(resolver, error);
      assert.deepEqual(await shares(resolver, 300), { a: 100, b: 100, c: 100 });
    }
  });

  test("five aborts in a row eject an instance, however the client reports them", async () => {
    const { registry, service } = await setUp([1, 1]);
    for (const error of [new DOMException("", "AbortError"), { code: grpc.status.CANCELLED, details: "" }]) {
      await using resolver = await registry.resolve(service, { ejection: forever });
      for (let index = 0; index < 9; index++)
        await resolver.run(() => Promise.reject(error)).catch((each) => assert.equal(each, error));
      assert.equal(Object.keys(await shares(resolver, 4)).length, 1);
    }
  });

  test("isFailure replaces the classifier, and timeouts of run eject the instance", async () => {
    const { registry, service } = await setUp([1, 1]);
    await using resolver = await registry.resolve(service, { ejection: forever, isFailure: () => false });
    await failConcurrently(resolver, new Error("404"));
    const signals: (AbortSignal | undefined)[] = [];
    const hang = (_: unknown, signal: AbortSignal | undefined) => new Promise(() => signals.push(signal));
    const controller = new AbortController();
    const canceled = rejection(resolver.run(hang, { signal: controller.signal }));
    controller.abort();
    assert.equal((await canceled).name, "AbortError");
    assert.equal(Object.keys(await shares(resolver, 4)).length, 2);
    assert.equal((await rejection(resolver.run(hang, { timeout: 1 }))).name, "TimeoutError");
    assert.deepEqual(
      signals.map((signal) => signal?.aborted),
      [true, true],
    );
    for (let index = 0; index < 8; index++) await rejection(resolver.run(hang, { timeout: 1 }));
    assert.equal(Object.keys(await shares(resolver, 4)).length, 1);
  });

  test("waitForEndpoints waits for the first deploy", async () => {
    const { registry, service } = await setUp();
    await using resolver = await registry.resolve(service);
    assert.equal((await rejection(resolver.waitForEndpoints({ timeout: 1 }))).name, "TimeoutError");
    const waiting = resolver.waitForEndpoints();
    await registry.register({ service, address: "a:1" });
    assert.equal((await waiting)[0]?.address, "a:1");
    const other = await registry.resolve(`${service}-other`);
    const abandoned = rejection(other.waitForEndpoints());
    await other.close();
    assert.equal((await abandoned).name, "ClosedError");
  });

  test("a failing instance that the ejection cap keeps in use does not get all calls of its zone", async () => {
    const { registry, service } = await setUp();
    for (const address of ["a:1", "b:1"]) await registry.register({ service, address, zone: "near" });
    await registry.register({ service, address: "c:1", zone: "far" });
    await using resolver = await registry.resolve(service, { ejection: forever, preferredZones: ["near"] });
    for (const pick of Array.from({ length: 10 }, () => resolver.pick())) pick.end("failure");
    const hosts = Array.from({ length: 6 }, () => resolver.pick().endpoint.host);
    assert(hosts.includes("c"), String(hosts));
  });

  test("failures on all instances eject none of them", async () => {
    const { registry, service } = await setUp([1, 1, 1]);
    await using resolver = await registry.resolve(service, { ejection: forever });
    await failConcurrently(resolver, new Error("down"));
    assert.equal(new Set(Array.from({ length: 3 }, () => resolver.pick().endpoint.host)).size, 3);
  });
});
