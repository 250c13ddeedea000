// Tests of `createGrpcChannel` with real grpc-js servers, and with grpc-js and nice-grpc clients.
// The channel retries calls itself: nice-grpc uses no interceptors, and a retry policy commits on the response headers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { createClient, waitForChannelReady } from "nice-grpc";
import { type GrpcChannelOptions, Registry } from "../../../../recipes/index.ts";
import { readMethods } from "../../../../recipes/registry/calls/grpc-methods.ts";
import { InvalidArgumentError } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { callUnary, deadAddress, inOrder, ledgerDefinition, registerAll, startGrpc, tally } from "../backends.ts";

const forever = { duration: 1e7, maxDuration: 1e7 };
/** Once the ejection of a dead instance ends, a call probes it first, and its retry then skips instances that failed. */
const onlyUnreachable = { ...forever, maxPercent: 0 };
const startNamed = (name: string) => startGrpc((_, reply) => reply(null, name));
const codeOf = async (call: Promise<unknown>): Promise<string> =>
  grpc.status[((await rejection(call)) as grpc.ServiceError).code];

async function toArray<T>(items: AsyncIterable<T>): Promise<T[]> {
  const array: T[] = [];
  for await (const item of items) array.push(item);
  return array;
}

test("idempotent methods are read from each definition format and from the option", () => {
  const idempotentOf = (definition: unknown, names: readonly string[] = []): string[] =>
    [...readMethods(definition, names)].filter(([, { isIdempotent }]) => isIdempotent).map(([path]) => path);
  const unary = { requestStream: false, responseStream: false };
  const generic = {
    fullName: "shop.Cart",
    methods: {
      set: { name: "Set", ...unary, options: { idempotencyLevel: "IDEMPOTENT" } },
      add: { name: "Add", ...unary, options: {} },
    },
  };
  assert.deepEqual(idempotentOf([ledgerDefinition, generic]), [
    "/test.Ledger/Get",
    "/test.Ledger/List",
    "/shop.Cart/Set",
  ]);
  for (const name of ["add", "Add", "/shop.Cart/Add"]) assert.equal(idempotentOf(generic, [name]).length, 2);
  assert.throws(() => idempotentOf(generic, ["Remove"]), /has no method Remove/);
  for (const wrong of [undefined, {}, grpc.Client, { a: 1 }])
    assert.throws(() => idempotentOf(wrong), InvalidArgumentError);
});

eachTarget((world) => {
  async function setUp(addresses: readonly string[], options: Partial<GrpcChannelOptions> = {}) {
    const registry = new Registry(await world.connect());
    const service = `${world.prefix()}ledger`;
    const registrations = await registerAll(registry, service, ...addresses);
    // The tests decide which instance gets a call, however long a handshake takes on a loaded machine.
    const noLimit = { connectTimeout: Number.POSITIVE_INFINITY };
    const channel = registry.createGrpcChannel(grpc, service, { definition: ledgerDefinition, ...noLimit, ...options });
    const client = new grpc.Client(service, grpc.credentials.createInsecure(), { channelOverride: channel });
    const nice = createClient(ledgerDefinition, channel);
    return { registry, service, registrations, channel, client, nice, [Symbol.dispose]: () => channel.close() };
  }

  test("calls follow weights and named ports, and carry metadata both ways", async () => {
    using a = await startGrpc((call, reply) => {
      call.sendMetadata(call.metadata);
      reply(null, "a");
    });
    using b = await startNamed("b");
    using context = await setUp([]);
    const { registry, service, client, nice } = context;
    await registry.register({ service, address: a.address, weight: 3 });
    await registry.register({ service, address: deadAddress(), metadata: { ports: { grpc: b.port } } });
    assert.deepEqual(await tally(8, () => callUnary(client, "charge")), { a: 6, b: 2 });
    const seen: unknown[] = [];
    const record = (metadata: { get(key: string): unknown }): void => void seen.push(metadata.get("user-agent"));
    assert.deepEqual(await tally(4, () => nice.get(["x"], { onHeader: record })), { a: 3, b: 1 });
    assert.equal(seen.filter((agent) => /grpc-node/.test(String(agent))).length, 3);
  });

  test("a call that was not sent goes to another instance, whatever its method", async () => {
    // Accepts connections but never responds, like a frozen process.
    const frozen = createServer((socket) => socket.unref().on("error", () => undefined)).listen(0, "127.0.0.1");
    await once(frozen.unref(), "listening");
    using healthy = await startNamed("healthy");
    const addresses = [deadAddress(), `127.0.0.1:${(frozen.address() as AddressInfo).port}`, healthy.address];
    using context = await setUp(addresses, { strategy: inOrder, attemptTimeout: "1s", ejection: forever });
    // On a loaded machine the healthy instance can miss the timeout too. All are then ejected, and tried again in order.
    await waitFor(
      "a call gets through",
      async () => (await callUnary(context.client, "charge").catch(String)) === "healthy",
    );
    using dead = await setUp([deadAddress()]);
    assert.match(
      (await rejection(callUnary(dead.client, "charge"))).message,
      /UNAVAILABLE: failed to connect.*ECONNREFUSED/,
    );
    frozen.close();
  });

  test("refused connections use up no attempt, and a negative pushback forbids a retry", async () => {
    const unavailable = (pushback: string) => {
      const metadata = new grpc.Metadata();
      metadata.set("grpc-retry-pushback-ms", pushback);
      return { code: grpc.status.UNAVAILABLE, metadata };
    };
    using busy = await startGrpc((call, reply) => reply(unavailable(call.request)));
    using healthy = await startNamed("healthy");
    const addresses = [...[1, 2, 3, 4].map(deadAddress), busy.address, healthy.address];
    using context = await setUp(addresses, { strategy: inOrder, ejection: onlyUnreachable });
    assert.equal(await codeOf(callUnary(context.client, "get", "-1")), "UNAVAILABLE");
    assert.deepEqual(await tally(3, () => callUnary(context.client, "get", "60000")), { healthy: 3 });
  });

  test("a call that may have been sent is retried only if its method is idempotent", async () => {
    let retries = 0;
    using first = await startGrpc((call, reply) => {
      // The headers alone must not commit the call to this instance.
      call.sendMetadata(new grpc.Metadata());
      if (call.request === "reset") setImmediate(() => proxy.cut());
      else if (call.request !== "hang") reply({ code: Number(call.request) });
    });
    await using proxy = await TcpProxy.start(first.port);
    using second = await startGrpc((_, reply) => reply(null, `retry ${++retries}`));
    const addresses = [`127.0.0.1:${proxy.port}`, second.address];
    const options = { strategy: inOrder, attemptTimeout: "1m", ejection: onlyUnreachable } as const;
    const outcomes = async (request: string, more: Partial<GrpcChannelOptions> = {}) => {
      using context = await setUp(addresses, { ...options, ...more });
      const outcome = (call: Promise<string>) => call.then(() => "OK").catch(() => codeOf(call));
      const calls = [() => callUnary(context.client, "charge", request), () => context.nice.get([request])];
      if (request === "hang") return (await Promise.all(calls.map((call) => outcome(call())))).join(" ");
      return `${await outcome(calls[0]!())} ${await outcome(calls[1]!())}`;
    };
    assert.equal(await outcomes(String(grpc.status.UNAVAILABLE)), "UNAVAILABLE OK");
    assert.equal(await outcomes(String(grpc.status.INTERNAL)), "INTERNAL INTERNAL");
    assert.match(await outcomes("reset"), /^(UNAVAILABLE|CANCELLED|INTERNAL) OK$/);
    assert.equal(retries, 2);
    // Repeated if a loaded machine makes the connection or the second instance miss the timeout too.
    await waitFor(
      "only the idempotent call is retried after a timeout",
      async () => (await outcomes("hang", { attemptTimeout: "1s" })) === "DEADLINE_EXCEEDED OK",
      120_000,
    );
    assert.equal(await outcomes(String(grpc.status.UNAVAILABLE), { idempotentMethods: ["Charge"] }), "OK OK");
  });

  test("an instance whose callers give up five times is ejected", async () => {
    const open: grpc.ServerUnaryCall<string, string>[] = [];
    using silent = await startGrpc((call) => void open.push(call));
    using healthy = await startNamed("healthy");
    using context = await setUp([silent.address, healthy.address], { strategy: inOrder, ejection: forever });
    const controller = new AbortController();
    const canceled = rejection(context.nice.get(["x"], { signal: controller.signal }));
    await waitFor("the call arrives", () => open.length === 1);
    controller.abort();
    assert.equal((await canceled).name, "AbortError");
    await waitFor("the server sees it", () => open[0]!.cancelled);
    const late = () => codeOf(callUnary(context.client, "get", "x", { deadline: Date.now() + 500 }));
    assert.deepEqual(await tally(4, late), { DEADLINE_EXCEEDED: 4 });
    assert.deepEqual(await tally(4, () => callUnary(context.client, "charge")), { healthy: 4 });
  });

  test("streams have no attempt timeout, and are retried only until their response begins", async () => {
    using first = await startGrpc(() => undefined, {
      list: (call: grpc.ServerWritableStream<string, string>) => {
        const fail = () => call.emit("error", { code: grpc.status.UNAVAILABLE });
        if (call.request === "late") call.write("partial", fail);
        else fail();
      },
      chat: (call: grpc.ServerDuplexStream<string, string>) => {
        call.on("data", (text) => call.write(`${text} ${call.getDeadline()}`)).on("end", () => call.end());
      },
    });
    using second = await startGrpc(() => undefined, {
      list: (call: grpc.ServerWritableStream<string, string>) => {
        for (const item of ["one", "two"]) call.write(item);
        call.end();
      },
    });
    const options = { strategy: inOrder, ejection: onlyUnreachable };
    using context = await setUp([deadAddress(), first.address, second.address], options);
    async function* requests(): AsyncIterable<string> {
      yield* ["a", "b", "c"];
    }
    assert.deepEqual(await toArray(context.nice.chat(requests())), ["a Infinity", "b Infinity", "c Infinity"]);
    assert.deepEqual(await toArray(context.nice.list(["early"])), ["one", "two"]);
    assert.equal(await codeOf(toArray(context.nice.list(["late"]))), "UNAVAILABLE");
  });

  test("without instances, calls fail fast unless they wait for ready; calls survive removal and close", async () => {
    const replies: (() => void)[] = [];
    using server = await startGrpc((_, reply) => void replies.push(() => reply(null, "done")));
    using context = await setUp([]);
    const { registry, service, client, channel } = context;
    assert.match((await rejection(callUnary(client, "get"))).message, /UNAVAILABLE: .*has no instances/);
    const waitForReady = new grpc.Metadata({ waitForReady: true });
    assert.equal(
      await codeOf(callUnary(client, "get", "x", { deadline: Date.now() + 50 }, waitForReady)),
      "DEADLINE_EXCEEDED",
    );
    const waiting = callUnary(client, "charge", "x", {}, waitForReady);
    const ready = waitForChannelReady(channel, new Date(Date.now() + 30_000));
    const registration = await registry.register({ service, address: server.address });
    await ready;
    await waitFor("the call arrives", () => replies.length === 1);
    await registration.close();
    await waitFor(
      "it is removed",
      () => channel.getConnectivityState(false) === grpc.connectivityState.TRANSIENT_FAILURE,
    );
    const abandoned = codeOf(callUnary(client, "get", "x", {}, waitForReady));
    client.close();
    replies[0]!();
    assert.deepEqual([await waiting, await abandoned], ["done", "UNAVAILABLE"]);
    assert.match((await rejection(callUnary(client, "get"))).message, /shut down/);
    await waitFor("the watch ends", () => !registry.client.inspect().watches.some(({ keys }) => keys.endsWith("*")));
  });

  test("a call inherits the deadline and cancellation of its parent", async () => {
    const open: grpc.ServerUnaryCall<string, string>[] = [];
    using inner = await startGrpc((call) => void open.push(call));
    using downstream = await setUp([inner.address]);
    using outer = await startGrpc(
      (parent) => void callUnary(downstream.client, "charge", "x", { parent }).catch(String),
    );
    using upstream = await setUp([outer.address]);
    const { path, requestSerialize, responseDeserialize } = ledgerDefinition.charge;
    const deadline = Date.now() + 3_600_000;
    const call = upstream.client.makeUnaryRequest(
      path,
      requestSerialize,
      responseDeserialize,
      "x",
      { deadline },
      String,
    );
    await waitFor("the call arrives", () => open.length === 1);
    assert(Math.abs(Number(open[0]!.getDeadline()) - deadline) < 600_000);
    call.cancel();
    await waitFor("it is canceled", () => open[0]!.cancelled);
  });

  test("TLS verifies the service name or the given authority, and call credentials apply", async () => {
    using pki = new TestPki();
    const authority = pki.authority("test");
    const { certPem, keyPem } = authority.issue({ hosts: ["ledger"] });
    const pair = { cert_chain: Buffer.from(certPem), private_key: Buffer.from(keyPem) };
    using server = await startGrpc(
      (call, reply) => reply(null, `${call.getHost()} ${call.metadata.get("authorization")}`),
      {},
      grpc.ServerCredentials.createSsl(null, [pair]),
    );
    const channelCredentials = grpc.credentials.createSsl(Buffer.from(authority.certPem));
    using mismatched = await setUp([server.address], { channelCredentials });
    assert.match((await rejection(callUnary(mismatched.client, "get"))).message, /Host: t\d+-ledger\. is not in/);
    using named = await setUp([server.address], {
      channelCredentials,
      channelOptions: { "grpc.default_authority": "ledger" },
    });
    const token = grpc.credentials.createFromMetadataGenerator((_, done) => {
      const metadata = new grpc.Metadata();
      metadata.set("authorization", "token");
      done(null, metadata);
    });
    assert.equal(await callUnary(named.client, "get", "x", { credentials: token }), "ledger token");
  });
});
