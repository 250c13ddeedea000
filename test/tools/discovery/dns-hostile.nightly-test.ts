// Tests DNS with registrations that exceed its limits, failing upstream servers and abusive clients.
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import { type TestContext, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type Answer, type DecodedPacket, decode, encode } from "dns-packet";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { DnsServer } from "../../../tools/discovery/dns/dns-server.ts";
import { Responder } from "../../../tools/discovery/dns/responder.ts";
import { MessageReader, prefixed } from "../../../tools/discovery/dns/tcp-messages.ts";
import { Upstream } from "../../../tools/discovery/dns/upstream.ts";
import { testEachStore } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { ask, startDns } from "./dns-support.ts";
import { goValue } from "./http-support.ts";

const put = (client: Client, service: string, address: string, metadata?: unknown): Promise<unknown> =>
  client.kv.put(`services/${service}/${address}`, goValue(address, metadata));

const dataOf = ({ answers = [] }: DecodedPacket): unknown[] =>
  answers.map((answer) => ("data" in answer ? answer.data : undefined));

testEachStore("omits records that exceed DNS limits and serves the others", async (member) => {
  await using client = await connect(member.endpoint);
  const long = "x".repeat(64);
  const many = Object.fromEntries(Array.from({ length: 1_000 }, (_, number) => [`field${number}`, "x".repeat(200)]));
  await put(client, "web", "10.0.0.1:80", many);
  for (const address of ["10.0.0.2:99999", `${long}.lan:80`, "a..b:80", "[fe80::1%eth0]:80", "[::ffff:10.0.0.7]:80"]) {
    await put(client, "web", address);
  }
  for (const service of [long, "a//b", `${"label/".repeat(50)}end`]) await put(client, service, "10.0.0.9:80");
  await client.kv.put("/skydns/org/example/a", JSON.stringify({ text: "x".repeat(100_000) }));
  await client.kv.put("/skydns/org/example/b", JSON.stringify({ host: `${long}.lan`, text: "short" }));
  await client.kv.put("/skydns/org/example/c", JSON.stringify({ host: "10.0.0.3", port: 80 }));
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const find = async (name: string, type: "A" | "AAAA" | "SRV" | "TXT" | "PTR"): Promise<unknown[]> =>
    dataOf(await ask(dns.port, name, type, { isTcp: true }));
  const web = "web.service.quorate";

  assert.deepEqual((await find(web, "A")).sort(), ["10.0.0.1", "10.0.0.2", "10.0.0.7"]);
  assert.deepEqual(await find(web, "AAAA"), ["fe80::1"]);
  const targets = (await find(web, "SRV")).map((data) => (data as { readonly target: string }).target).sort();
  assert.deepEqual(targets, [
    "0a000001.addr.quorate",
    "0a000007.addr.quorate",
    "fe800000000000000000000000000001.addr.quorate",
  ]);
  assert.equal((await find(web, "TXT")).length, 6);
  assert.deepEqual(await find("service.quorate", "PTR"), [web]);
  assert.deepEqual(await find("7.0.0.10.in-addr.arpa", "PTR"), [web]);
  await waitFor("the records are known", async () => (await find("example.org", "A")).length === 1);
  assert.deepEqual((await find("example.org", "TXT")).map(String), ["short"]);
  assert.equal((await find("example.org", "SRV")).length, 1);
});

testEachStore("invalidates a cached response when its name maps to another service", async (member) => {
  await using client = await connect(member.endpoint);
  await put(client, "web", "10.0.0.1:80", { tags: ["v2"] });
  await put(client, "web.shop", "10.0.0.1:80");
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const find = async (name: string): Promise<unknown[]> =>
    dataOf(await ask(dns.port, `${name}.service.quorate`, "A")).sort();
  assert.deepEqual([await find("v2.web"), await find("web.shop")], [["10.0.0.1"], ["10.0.0.1"]]);
  await put(client, "web/v2", "10.0.0.2:80");
  await put(client, "shop/web", "10.0.0.2:80");
  await waitFor("both are known", () => dns.view.has("web/v2") && dns.view.has("shop/web"));
  assert.deepEqual([await find("v2.web"), await find("web.shop")], [["10.0.0.2"], ["10.0.0.2"]]);
});

testEachStore("does not return a CNAME for a service that has addresses of the other family", async (member) => {
  await using client = await connect(member.endpoint);
  await put(client, "web", "10.0.0.1:80");
  await put(client, "web", "host.lan:80");
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const answer = await ask(dns.port, "web.service.quorate", "AAAA");
  assert.deepEqual([answer.rcode, answer.answers], ["NOERROR", []]);
});

/** An upstream server that responds to every query with an error or an address. */
async function startUpstream(t: TestContext, code: "SERVFAIL" | "NOERROR"): Promise<number> {
  const socket = createSocket("udp4");
  t.after(() => socket.close());
  socket.on("message", (query, { port, address }) => {
    const { id, questions = [] } = decode(query);
    const answers: Answer[] = questions.map(({ name }) => ({ name, type: "A", ttl: 5, data: "10.9.9.9" }));
    const isFine = code === "NOERROR";
    const flags = isFine ? 0 : 2;
    socket.send(encode({ type: "response", id, flags, questions, answers: isFine ? answers : [] }), port, address);
  });
  socket.bind(0, "127.0.0.1");
  await once(socket, "listening");
  return socket.address().port;
}

testEachStore(
  "tries the next upstream server after a failure, and never returns an empty result for it",
  async (member, t) => {
    await using client = await connect(member.endpoint);
    await put(client, "web", "host.lan:80");
    const [broken, sound] = [await startUpstream(t, "SERVFAIL"), await startUpstream(t, "NOERROR")];
    await using dns = await startDns(client, { upstreamPort: broken });
    await waitFor("the registry is known", () => dns.view.isReady);
    assert.equal((await ask(dns.port, "web.service.quorate", "A")).rcode, "SERVFAIL");
    const upstream = new Upstream(
      [broken, sound].map((port) => ({ host: "127.0.0.1", port })),
      systemClock,
    );
    t.after(() => upstream.close());
    const warnings: Error[] = [];
    const warn = (warning: Error): unknown => warnings.push(warning);
    process.on("warning", warn);
    t.after(() => process.off("warning", warn));
    const found = await Promise.all(Array.from({ length: 20 }, () => upstream.resolve("host.lan", "A")));
    assert.deepEqual([new Set(found.flat()), warnings], [new Set(["10.9.9.9"]), []]);
  },
);

test("skips an unreachable upstream server", async (t) => {
  const port = await startUpstream(t, "NOERROR");
  // A hostname with an empty label fails locally, before any packet is sent.
  const upstream = new Upstream(
    ["no..where", "127.0.0.1"].map((host) => ({ host, port })),
    systemClock,
  );
  t.after(() => upstream.close());
  assert.deepEqual(await upstream.resolve("host.lan", "A"), ["10.9.9.9"]);
});

test("applies backpressure to a TCP client that does not read, and responds once it does", async () => {
  const records = Array.from({ length: 4_000 }, (_, number) => ({
    type: "A" as const,
    ttlSeconds: 5,
    data: `10.0.${number >> 8}.${number & 255}`,
  }));
  let asked = 0;
  const version = (): number => {
    asked += 1;
    return 1;
  };
  const answer = { kind: "known" as const, records, zone: undefined, version };
  const responder = new Responder({ zones: [{ find: () => answer }], upstream: undefined, ttlSeconds: 5 });
  const metrics = new PrometheusMetrics({ hasOwnProcess: false, described: discoveryDescriptions });
  const server = await DnsServer.start({
    host: "127.0.0.1",
    port: 0,
    responder,
    metrics,
    clock: systemClock,
    logger: silentLogger,
  });
  const socket = connectTcp(server.port, "127.0.0.1");
  try {
    const question = encode({ type: "query", id: 7, questions: [{ name: "web.service.quorate", type: "A" }] });
    const count = 1_000;
    socket.pause();
    socket.write(Buffer.concat(Array.from({ length: count }, () => prefixed(question))));
    await waitFor("the first query", () => asked > 0);
    assert(asked < count, "the server stops reading while its 64 kB responses are unread");
    let answers = 0;
    const reader = new MessageReader(() => answers++);
    socket.on("data", (bytes: Buffer) => reader.read(bytes)).resume();
    await waitFor("all answers are there", () => answers === count);
  } finally {
    socket.destroy();
    await server.close();
    metrics.close();
  }
});

test("unique queries use bounded memory and still rotate the records", () => {
  const records = Array.from({ length: 4_000 }, (_, number) => ({
    type: "A" as const,
    ttlSeconds: 5,
    data: `10.0.${number >> 8}.${number & 255}`,
  }));
  const answer = { kind: "known" as const, records, zone: undefined, version: () => 1 };
  const responder = new Responder({ zones: [{ find: () => answer }], upstream: undefined, ttlSeconds: 5 });
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const usedBytes = (): number => {
    collect();
    return process.memoryUsage().arrayBuffers;
  };
  const before = usedBytes();
  const firsts = new Set<string>();
  for (let number = 0; number < 200; number++) {
    // Resolvers randomize the case of names (0x20 encoding).
    const name = [..."abcdefgh.service.quorate"].map((letter, bit) =>
      (number >> bit) & 1 ? letter.toUpperCase() : letter,
    );
    const query = encode({ type: "query", id: number, questions: [{ name: name.join(""), type: "A" }] });
    const [first] = decode(responder.respond(query, true) as Buffer).answers!;
    firsts.add(String(first!.type === "A" && first!.data));
  }
  assert.equal(firsts.size, 200);
  assert((usedBytes() - before) / 2 ** 20 < 100);
});
