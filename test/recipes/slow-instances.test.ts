// Calls by service name to instances that do not connect, respond slowly, or fail after the response has begun.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import * as grpc from "@grpc/grpc-js";
import { createClient } from "nice-grpc";
import { type ResolutionDiagnostics, resolutionChannel } from "../../recipes/diagnostics.ts";
import { type FetchOptions, type GrpcChannelOptions, Registry, type ServiceRequestInit } from "../../recipes/index.ts";
import { rejection } from "../sdk/harness.ts";
import { TestPki } from "../server/transport/support/certificates.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { sleep, waitFor } from "../support/wait.ts";
import {
  type Backend,
  callUnary,
  inOrder,
  ledgerDefinition,
  listen,
  registerAll,
  startGrpc,
  startHttp,
  tally,
} from "./backends.ts";
import { eachTarget } from "./support.ts";

const forever = { duration: 1e7, maxDuration: 1e7 };
/** With these, only a parallel connection lets a call get past a stalled one. */
const noTimeoutOrRetry = {
  attemptTimeout: Number.POSITIVE_INFINITY,
  connectTimeout: Number.POSITIVE_INFINITY,
  retry: { maxAttempts: 1 },
};
const bodyOf = async (response: Promise<Response>): Promise<string> => (await response).text();

/** Accepts connections and never responds, so that a TLS or HTTP/2 handshake stalls. */
async function startStalled() {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket.resume().on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const stop = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets, [Symbol.dispose]: stop };
}

eachTarget((world) => {
  async function setUpFetch(addresses: readonly string[], options: FetchOptions) {
    const [registry, prefix] = [new Registry(await world.connect()), world.prefix()];
    await registerAll(registry, `${prefix}billing`, ...addresses);
    return registry.createFetch({ namePrefix: prefix, strategy: inOrder, ejection: forever, ...options });
  }

  async function setUpGrpc(addresses: readonly string[], options: Partial<GrpcChannelOptions>) {
    const [registry, service] = [new Registry(await world.connect()), `${world.prefix()}ledger`];
    await registerAll(registry, service, ...addresses);
    const common = { definition: ledgerDefinition, strategy: inOrder, ejection: forever };
    const channel = registry.createGrpcChannel(grpc, service, { ...common, ...options });
    const client = new grpc.Client(service, grpc.credentials.createInsecure(), { channelOverride: channel });
    return { client, nice: createClient(ledgerDefinition, channel), [Symbol.dispose]: () => channel.close() };
  }

  async function startSecure(received: string[]) {
    using pki = new TestPki();
    const authority = pki.authority("authority");
    const { certPem: cert, keyPem: key } = authority.issue({ commonName: "billing", hosts: ["billing"] });
    const server = createSecureServer({ cert, key }, async (request, response) => {
      received.push(await text(request));
      response.end("done");
    });
    return { ...(await listen(server)), tls: { ca: authority.certPem } };
  }

  describe("connecting", { concurrency: true }, () => {
    test("a POST passes stalled connections, is sent once, and their instances are ejected", async () => {
      const received: string[] = [];
      using first = await startStalled();
      using second = await startStalled();
      using healthy = await startSecure(received);
      const addresses = [first.address, second.address, healthy.address];
      await using fetch = await setUpFetch(addresses, { ...noTimeoutOrRetry, tls: healthy.tls });
      const post = (body: string) =>
        bodyOf(fetch("https://billing/", { method: "POST", body, signal: AbortSignal.timeout(30_000) }));
      assert.deepEqual([await post("one"), await post("two"), received], ["done", "done", ["one", "two"]]);
      await waitFor("the stalled connections are closed", () =>
        [first, second].every(({ sockets }) => sockets.length === 1 && sockets[0]!.destroyed),
      );
    });

    test("a slow connection is not abandoned while no other is established", async () => {
      const received: string[] = [];
      using healthy = await startSecure(received);
      await using slow = await TcpProxy.start(healthy.port);
      using stalled = await startStalled();
      slow.blackhole();
      const options = { ...noTimeoutOrRetry, tls: healthy.tls };
      await using fetch = await setUpFetch([`127.0.0.1:${slow.port}`, stalled.address], options);
      const posting = bodyOf(fetch("https://billing/", { method: "POST", body: "one" }));
      await waitFor("a second connection is started", () => stalled.sockets.length === 1);
      slow.heal();
      assert.deepEqual([await posting, received], ["done", ["one"]]);
    });

    test("connectTimeout ends a call that no instance accepts, which was not sent", async () => {
      using stalled = await startStalled();
      const options = { attemptTimeout: Number.POSITIVE_INFINITY, connectTimeout: 200 };
      await using fetch = await setUpFetch([stalled.address], options);
      await assert.rejects(fetch("https://billing/", { method: "POST" }), {
        code: "CONNECTION_FAILED",
        outcome: "notApplied",
        message: /attempt 1, .*: no connection within 200 ms$/,
      });
      using context = await setUpGrpc([stalled.address], options);
      await assert.rejects(callUnary(context.client, "charge"), /UNAVAILABLE: .*no connection within 200 ms/);
    });

    test("a gRPC call passes stalled connections and is sent once", async () => {
      let calls = 0;
      using first = await startStalled();
      using second = await startStalled();
      using healthy = await startGrpc((_, reply) => reply(null, `call ${++calls}`));
      using context = await setUpGrpc([first.address, second.address, healthy.address], noTimeoutOrRetry);
      const charge = () => callUnary(context.client, "charge", "x", { deadline: Date.now() + 30_000 });
      assert.deepEqual([await charge(), await charge()], ["call 1", "call 2"]);
    });
  });

  // These wait for the default attempt timeout of 10 s, at the same time.
  // A caller's limit replaces it, because silence does not distinguish a slow request from a frozen instance.
  describe("a caller's own limit", { concurrency: true }, () => {
    test("a slow GET with a signal keeps waiting, while later requests avoid its silent instance", async (t) => {
      const pending: (() => void)[] = [];
      using slow = await startHttp((_, response) => pending.push(() => response.end("report")));
      using other = await startHttp(({ url }, response) => url === "/report" || response.end(`other ${url}`));
      const [registry, service] = [
        new Registry(await world.connect()),
        `${world.prefix()}${world.server.endpoint.split(":").pop()}`,
      ];
      await registerAll(registry, service, slow.address, other.address);
      await using fetch = registry.createFetch({
        serviceHosts: { billing: service },
        strategy: inOrder,
        ejection: forever,
      });
      let isEjected = false;
      const onEvent = (message: unknown): void => {
        const { event, service: name } = message as ResolutionDiagnostics;
        isEjected ||= event === "ejection" && name === service;
      };
      resolutionChannel.subscribe(onEvent);
      t.after(() => resolutionChannel.unsubscribe(onEvent));
      const signal = AbortSignal.timeout(60_000);
      const reports = [
        fetch("http://billing/report", { signal }),
        fetch(new Request("http://billing/report", { signal })),
      ];
      await waitFor("both arrive", () => pending.length === 2);
      await waitFor("the instance is ejected", () => isEjected);
      assert.equal(await bodyOf(fetch("http://billing/")), "other /");
      for (const respond of pending) respond();
      assert.deepEqual(await Promise.all(reports.map(bodyOf)), ["report", "report"]);
    });

    test("a slow write with a signal is not hedged", async () => {
      const pending: ServerResponse[] = [];
      using slow = await startHttp((_, response) => pending.push(response));
      using other = await startHttp((_, response) => response.end("twice"));
      await using fetch = await setUpFetch([slow.address, other.address], { connectionAttemptDelay: "1m" });
      const inits: ServiceRequestInit[] = [
        ...["POST", "PATCH", "PUT", "DELETE"].map((method) => ({ method })),
        { idempotent: false },
        { affinity: "user" },
        { method: "PUT", idempotent: true },
        { method: "POST", idempotent: true, headers: { "Idempotency-Key": "1" } },
      ];
      const writes = inits.map(async (init) => (await fetch(new Request("http://billing/"), init)).text());
      await waitFor("all arrive", () => pending.length === inits.length);
      await sleep(12_000);
      for (const response of pending) response.end("once");
      assert.deepEqual(new Set(await Promise.all(writes)), new Set(["once"]));
    });

    test("an idempotent call moves on when the registration of its silent instance expires", async () => {
      let arrived = 0;
      using frozen = await startHttp(() => arrived++);
      using frozenGrpc = await startGrpc(() => void arrived++);
      using other = await startHttp((_, response) => response.end("other"));
      using otherGrpc = await startGrpc((_, reply) => reply(null, "other"));
      const [client, service] = [await world.connect(), `${world.prefix()}billing`];
      const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
      const record = (http: Backend, { port }: Backend) =>
        JSON.stringify({ Op: 0, Addr: http.address, Metadata: { ports: { grpc: port } } });
      await client.kv.put(`services/${service}/0`, record(frozen, frozenGrpc), { leaseId });
      await client.kv.put(`services/${service}/1`, record(other, otherGrpc));
      const registry = new Registry(client);
      const options = { strategy: inOrder, connectionAttemptDelay: "1m" } as const;
      await using fetch = registry.createFetch({ serviceHosts: { billing: service }, ...options });
      const channel = registry.createGrpcChannel(grpc, service, { definition: ledgerDefinition, ...options });
      const ledger = new grpc.Client(service, grpc.credentials.createInsecure(), { channelOverride: channel });
      const calls = Promise.all([
        bodyOf(fetch("http://billing/", { method: "PUT", signal: AbortSignal.timeout(60_000) })),
        callUnary(ledger, "get", "x", { deadline: Date.now() + 60_000 }),
      ]).finally(() => channel.close());
      await waitFor("both arrive", () => arrived === 2);
      await client.lease.revoke(leaseId);
      assert.deepEqual(await calls, ["other", "other"]);
    });

    test("a slow idempotent gRPC call with a deadline runs once", async () => {
      const pending: (() => void)[] = [];
      using slow = await startGrpc((_, reply) => void pending.push(() => reply(null, "slow")));
      using other = await startGrpc((_, reply) => reply(null, "other"));
      using context = await setUpGrpc([slow.address, other.address], { connectionAttemptDelay: "1m" });
      const limited = callUnary(context.client, "get", "x", { deadline: Date.now() + 60_000 });
      await waitFor("it arrives", () => pending.length === 1);
      assert.equal(await callUnary(context.client, "get"), "other", "without a deadline, the default applies");
      pending[0]!();
      assert.equal(await limited, "slow");
    });

    test("a slow call with a generic definition, whose signal the channel cannot see, runs once", async () => {
      const pending: (() => void)[] = [];
      using slow = await startGrpc((_, reply) => void pending.push(() => reply(null, "slow")));
      using other = await startGrpc((_, reply) => reply(null, "other"));
      const [, fullName, name] = ledgerDefinition.get.path.split("/");
      const definition = { fullName, methods: { get: { ...ledgerDefinition.get, name } } };
      const [addresses, options] = [[slow.address, other.address], { connectionAttemptDelay: "1m" }] as const;
      using generic = await setUpGrpc(addresses, { ...options, definition });
      using plain = await setUpGrpc(addresses, options);
      const limited = generic.nice.get(["x"], { signal: AbortSignal.timeout(60_000) });
      await waitFor("it arrives", () => pending.length === 1);
      assert.equal(await callUnary(plain.client, "get"), "other", "the default has elapsed");
      pending[0]!();
      assert.equal(await limited, "slow");
    });
  });

  // A call stops counting as pending at its headers, but succeeds only when its body or stream has ended.
  describe("after the headers", { concurrency: true }, () => {
    const cuts = {
      closed: (socket: Socket) => socket.end(),
      reset: (socket: Socket) => socket.resetAndDestroy(),
      garbled: (socket: Socket) => socket.write("no chunk\r\n"),
    };
    for (const [name, cut] of Object.entries(cuts)) {
      test(`an instance whose response body is ${name} is ejected, but not one whose reader cancels`, async () => {
        let socket: Socket | undefined;
        using cutting = await startHttp((request, response) => {
          socket = request.socket;
          response.writeHead(200, { "content-encoding": "gzip" }).write(gzipSync("part").subarray(0, 14));
        });
        using healthy = await startHttp((_, response) => response.end("healthy"));
        await using fetch = await setUpFetch([cutting.address, healthy.address], { connectionAttemptDelay: "1m" });
        await (await fetch("http://billing/")).body!.cancel();
        await waitFor("the connection is closed", () => socket!.destroyed);
        const response = await fetch("http://billing/");
        cut(socket!);
        await assert.rejects(response.text(), /the response body is incomplete/);
        assert.equal((await fetch("http://billing/")).headers.get("content-encoding"), null);
      });
    }

    test("an instance whose response bodies stall until the caller's timeout is ejected after five", async () => {
      using stalling = await startHttp((_, response) => response.writeHead(201).write("part"));
      using healthy = await startHttp((_, response) => response.end());
      await using fetch = await setUpFetch([stalling.address, healthy.address], { connectionAttemptDelay: "1m" });
      const statuses = await tally(7, async () => {
        const controller = new AbortController();
        const { status } = await fetch("http://billing/", { signal: controller.signal });
        controller.abort(new DOMException("late", "TimeoutError"));
        await new Promise(setImmediate);
        return String(status);
      });
      assert.deepEqual(statuses, { 201: 5, 200: 2 });
    });

    test("an instance that cuts a gRPC stream is ejected, but not one whose caller cancels", async () => {
      const streamOf = (name: string) => ({
        list: (call: grpc.ServerWritableStream<string, string>) => call.write(name),
      });
      using cutting = await startGrpc(() => undefined, streamOf("cutting"));
      await using proxy = await TcpProxy.start(cutting.port);
      using healthy = await startGrpc(() => undefined, streamOf("healthy"));
      using context = await setUpGrpc([`127.0.0.1:${proxy.port}`, healthy.address], { connectionAttemptDelay: "1m" });
      const open = () => context.nice.list(["x"])[Symbol.asyncIterator]();
      const firstMessage = async (): Promise<unknown> => {
        for await (const message of context.nice.list(["x"])) return message;
        return undefined;
      };
      assert.deepEqual(await tally(3, async () => String(await firstMessage())), { cutting: 3 });
      const stream = open();
      await stream.next();
      proxy.cut();
      await rejection(stream.next());
      assert.equal(await firstMessage(), "healthy");
    });
  });
});
