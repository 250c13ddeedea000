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
import { type FetchOptions, type GrpcChannelOptions, Registry } from "../../../../recipes/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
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
} from "../backends.ts";

const forever = { duration: 1e7, maxDuration: 1e7 };
const oneAttempt = { retry: { maxAttempts: 1 } };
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
      await using fetch = await setUpFetch(addresses, { ...oneAttempt, tls: healthy.tls });
      const post = (body: string) =>
        bodyOf(fetch("https://billing/", { method: "POST", body, signal: AbortSignal.timeout(30_000) }));
      assert.deepEqual([await post("one"), await post("two"), received], ["done", "done", ["one", "two"]]);
      await waitFor("the stalled connections are closed", () =>
        [first, second].every(({ sockets }) => sockets.length === 1 && sockets[0]!.destroyed),
      );
    });

    test("the last instance may take longer to connect", async () => {
      const received: string[] = [];
      using healthy = await startSecure(received);
      await using slow = await TcpProxy.start(healthy.port);
      slow.blackhole();
      await using fetch = await setUpFetch([`127.0.0.1:${slow.port}`], { ...oneAttempt, tls: healthy.tls });
      const posting = bodyOf(fetch("https://billing/", { method: "POST", body: "one" }));
      await sleep(2000);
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
      using context = await setUpGrpc([first.address, second.address, healthy.address], oneAttempt);
      const charge = () => callUnary(context.client, "charge", "x", { deadline: Date.now() + 30_000 });
      assert.deepEqual([await charge(), await charge()], ["call 1", "call 2"]);
    });
  });

  describe("an expired registration", { concurrency: true }, () => {
    // A Go service deregisters by deleting its key, which looks the same, and then finishes its calls.
    test("does not end a call that cannot be retried", async () => {
      const pending: ServerResponse[] = [];
      using leaving = await startHttp((_, response) => pending.push(response));
      using other = await startHttp((_, response) => response.end("other"));
      const [client, service] = [await world.connect(), `${world.prefix()}billing`];
      for (const [id, { address }] of [leaving, other].entries())
        await client.kv.put(`services/${service}/${id}`, JSON.stringify({ Op: 0, Addr: address }));
      await using fetch = new Registry(client).createFetch({ serviceHosts: { billing: service }, strategy: inOrder });
      const calls = ["POST", "GET"].map((method) => bodyOf(fetch("http://billing/", { method })));
      await waitFor("both arrive", () => pending.length === 2);
      await client.kv.delete(`services/${service}/0`);
      assert.equal(await calls[1], "other");
      for (const response of pending) response.end("finished");
      assert.equal(await calls[0], "finished");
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
      const options = { strategy: inOrder, connectTimeout: "1m" } as const;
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
  });

  // A call ends, and succeeds, only with its body or stream.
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
        await using fetch = await setUpFetch([cutting.address, healthy.address], { connectTimeout: "1m" });
        await (await fetch("http://billing/")).body!.cancel();
        await waitFor("the connection is closed", () => socket!.destroyed);
        for (let index = 0; index < 5; index++) {
          const response = await fetch("http://billing/");
          cut(socket!);
          await assert.rejects(response.text(), /the response body is incomplete/);
        }
        assert.equal((await fetch("http://billing/")).headers.get("content-encoding"), null);
      });
    }

    test("leastPending counts a call until its body ends", async () => {
      using stalling = await startHttp((_, response) => response.writeHead(201).write("part"));
      using healthy = await startHttp((_, response) => response.end());
      await using fetch = await setUpFetch([stalling.address, healthy.address], { strategy: "leastPending" });
      const open: Response[] = [];
      const statuses = await tally(7, async () => {
        const response = await fetch("http://billing/");
        if (response.status === 201) open.push(response);
        else await response.text();
        await sleep(10);
        return String(response.status);
      });
      assert.deepEqual(statuses, { 201: 1, 200: 6 });
    });

    test("an instance that cuts a gRPC stream is ejected, but not one whose caller cancels", async () => {
      const streamOf = (name: string) => ({
        list: (call: grpc.ServerWritableStream<string, string>) => call.write(name),
      });
      using cutting = await startGrpc(() => undefined, streamOf("cutting"));
      await using proxy = await TcpProxy.start(cutting.port);
      using healthy = await startGrpc(() => undefined, streamOf("healthy"));
      using context = await setUpGrpc([`127.0.0.1:${proxy.port}`, healthy.address], { connectTimeout: "1m" });
      const open = () => context.nice.list(["x"])[Symbol.asyncIterator]();
      const firstMessage = async (): Promise<unknown> => {
        for await (const message of context.nice.list(["x"])) return message;
        return undefined;
      };
      assert.deepEqual(await tally(3, async () => String(await firstMessage())), { cutting: 3 });
      const streams = Array.from({ length: 5 }, open);
      await Promise.all(streams.map((stream) => stream.next()));
      proxy.cut();
      await Promise.all(streams.map((stream) => rejection(stream.next())));
      assert.equal(await firstMessage(), "healthy");
    });
  });
});
