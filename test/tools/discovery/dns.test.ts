import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { lookup, Resolver } from "node:dns/promises";
import { once } from "node:events";
import { test } from "node:test";
import { type DecodedPacket, decode, encode } from "dns-packet";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { waitFor } from "../../support/wait.ts";
import { ask, send, startDns } from "./dns-support.ts";
import { fuzzDns } from "./fuzz/dns-fuzzer.ts";
import { goValue } from "./http-support.ts";

/** Writes instances directly in the format of Go's naming/endpoints, which is faster than registering them. */
async function list(client: Client, service: string, count: number, metadata?: unknown): Promise<void> {
  for (let number = 1; number <= count; number++) {
    const Addr = `10.0.${number >> 8}.${number & 255}:8080`;
    await client.kv.put(`services/${service}/${Addr}`, JSON.stringify({ Op: 0, Addr, Metadata: metadata ?? null }));
  }
}

const dataOf = ({ answers = [] }: DecodedPacket): unknown[] =>
  answers.map((answer) => ("data" in answer ? answer.data : undefined));

testEachStore("resolves go-zero's registrations, and omits unhealthy instances", async (member) => {
  await using client = await connect(member.endpoint);
  const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
  for (const service of ["user", "order.rpc"])
    await client.kv.put(`services/${service}/${leaseId}`, "10.0.0.7:80", { leaseId });
  await new Registry(client).persistent.add({ service: "user", address: "10.0.0.8:80", checks: [{ ttl: "1h" }] });
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dns.port}`]);
  assert.deepEqual(await resolver.resolve4("user.service.quorate"), ["10.0.0.7"]);
  assert.deepEqual(await resolver.resolve4("order.rpc.service.quorate"), ["10.0.0.7"]);
});

testEachStore("a service does not share its records with others that have the same DNS name", async (member) => {
  await using client = await connect(member.endpoint);
  for (const [index, service] of ["user/admin", "User/admin", "admin.user"].entries()) {
    await client.kv.put(`services/${service}/10.0.0.${index}:80`, JSON.stringify({ Addr: `10.0.0.${index}:80` }));
  }
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dns.port}`]);
  assert.deepEqual(await resolver.resolve4("admin.user.service.quorate"), ["10.0.0.0"]);
});

testEachStore("resolves a service by name, tag and port name, with address, SRV and TXT records", async (member) => {
  await using client = await connect(member.endpoint);
  const registry = new Registry(client);
  const metadata = { tags: ["v2"], ports: { grpc: 9443 }, version: 2 };
  await using _first = await registry.register({ service: "shop/Web", address: "10.0.0.7:80", metadata, id: "a" });
  await using _second = await registry.register({ service: "shop/Web", address: "[fd00::7]:80", id: "b" });
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dns.port}`]);

  assert.deepEqual(await resolver.resolve4("web.shop.service.quorate"), ["10.0.0.7"]);
  assert.deepEqual(await resolver.resolve4("WEB.shop.service.dc1.quorate"), ["10.0.0.7"]);
  assert.deepEqual(await resolver.resolve6("web.shop.service.quorate"), ["fd00::7"]);
  assert.deepEqual(await resolver.resolve4("v2.web.shop.service.quorate"), ["10.0.0.7"]);
  await assert.rejects(resolver.resolve4("v3.web.shop.service.quorate"), { code: "ENOTFOUND" });
  await assert.rejects(resolver.resolve6("v2.web.shop.service.quorate"), { code: "ENODATA" });
  const grpc = { name: "0a000007.addr.quorate", port: 9443, priority: 1, weight: 256 };
  const found = await resolver.resolveSrv("_grpc._tcp.web.shop.service.quorate");
  assert.deepEqual(
    found.map(({ name, port, priority, weight }) => ({ name, port, priority, weight })),
    [grpc],
  );
  assert.deepEqual(await resolver.resolve4("0a000007.addr.quorate"), ["10.0.0.7"]);
  assert.equal((await resolver.resolveSrv("web.shop.service.quorate")).length, 2);
  assert.deepEqual(await resolver.resolveTxt("v2.web.shop.service.quorate"), [["id=a", "version=2"]]);
  assert.deepEqual(await resolver.reverse("10.0.0.7"), ["web.shop.service.quorate"]);
  assert.deepEqual(await resolver.reverse("fd00::7"), ["web.shop.service.quorate"]);
  assert.deepEqual(dataOf(await ask(dns.port, "service.quorate", "PTR")), ["web.shop.service.quorate"]);
  assert.equal((await resolver.resolveSoa("quorate")).nsname, "ns.quorate");
  assert.deepEqual(await resolver.resolve4("ns.quorate"), ["127.0.0.1"]);
  await assert.rejects(resolver.resolve4("example.com"), { code: "EREFUSED" });
});

testEachStore("rotates and truncates UDP responses, and returns all records over TCP", async (member) => {
  await using client = await connect(member.endpoint);
  await list(client, "web", 60);
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const name = "web.service.quorate";

  const seen = new Set<unknown>();
  for (let turn = 0; turn < 60; turn++) {
    const answer = await ask(dns.port, name, "A");
    assert(answer.flag_tc && answer.length <= 512 && answer.answers!.length >= 25);
    // Most clients use only the first address.
    seen.add(dataOf(answer)[0]);
  }
  assert.equal(seen.size, 60);
  const larger = await ask(dns.port, name, "A", { udpBytesMax: 4_096 });
  assert.deepEqual([larger.flag_tc, larger.answers!.length], [false, 60]);
  const services = await ask(dns.port, name, "SRV", { udpBytesMax: 1_232 });
  assert(services.flag_tc && services.length <= 1_232 && services.answers!.length >= 20);
  const all = await ask(dns.port, name, "SRV", { isTcp: true });
  assert.deepEqual([all.flag_tc, all.answers!.length, all.additionals!.length], [false, 60, 60]);
  const [first] = all.additionals!;
  assert.deepEqual(dataOf(await ask(dns.port, first!.name, "A")), [first!.type === "A" && first!.data]);
});

testEachStore("responses follow registry changes, and negative responses have a TTL", async (member) => {
  await using client = await connect(member.endpoint);
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const addresses = async (): Promise<string> =>
    dataOf(await ask(dns.port, "web.service.quorate", "A"))
      .sort()
      .join();
  const missing = (await ask(dns.port, "web.service.quorate", "A")) as DecodedPacket & { readonly rcode: string };
  const [soa] = missing.authorities!;
  assert.deepEqual([missing.rcode, soa!.type, soa!.name], ["NXDOMAIN", "SOA", "quorate"]);
  await list(client, "web", 2);
  await waitFor("both are found", async () => (await addresses()) === "10.0.0.1,10.0.0.2");
  await client.kv.delete("services/web/10.0.0.1:8080");
  await waitFor("one is left", async () => (await addresses()) === "10.0.0.2");
  await member.partition();
  assert.equal(await addresses(), "10.0.0.2");
});

testEachStore("an empty non-terminal gets NOERROR", async (member) => {
  await using client = await connect(member.endpoint);
  await list(client, "eu/shop/web", 1, { ports: { grpc: 9443 } });
  await list(client, "eu/mail", 1);
  await list(client, "db", 1, { tags: ["v1.2", "main"] });
  await using dns = await startDns(client);
  const codeOf = async (name: string): Promise<string> => (await ask(dns.port, name, "A")).rcode;
  await waitFor("all is known", async () => dns.view.isReady && (await codeOf("example.org")) !== "SERVFAIL");
  for (const name of [
    "_grpc._tcp.web.shop.eu.service.dc1.quorate",
    "_db._tcp.service.quorate",
    "_db._main.service.quorate",
    "v1.2.db.service.quorate",
    "0a000001.addr.quorate",
  ]) {
    assert.deepEqual(dataOf(await ask(dns.port, name, "A")), ["10.0.0.1"], name);
    for (let labels = name.split("."); labels.length > 0; labels = labels.slice(1)) {
      assert.equal(await codeOf(labels.join(".")), "NOERROR", labels.join("."));
    }
  }
  assert.equal(await codeOf("example.org"), "NOERROR", "a zone without records");
  for (const name of ["us", "_tcp.nobody", "3.db", "_http._tcp.db"]) {
    assert.equal(await codeOf(`${name}.service.quorate`), "NXDOMAIN", name);
  }
  await client.kv.delete("services/eu/shop/web/10.0.0.1:8080");
  await waitFor("it is gone", async () => (await codeOf("shop.eu.service.dc1.quorate")) === "NXDOMAIN");
  assert.equal(await codeOf("eu.service.quorate"), "NOERROR");
});

testEachStore("rotates hostname instances even when A and AAAA queries alternate", async (member) => {
  await using client = await connect(member.endpoint);
  for (const Addr of ["a.lan:80", "b.lan:80"]) await client.kv.put(`services/web/${Addr}`, goValue(Addr));
  await using dns = await startDns(client);
  await dns.view.ready;
  const seen = new Set<unknown>();
  for (let turn = 0; turn < 10; turn++) {
    seen.add(dataOf(await ask(dns.port, "web.service.quorate", "A"))[0]);
    await ask(dns.port, "web.service.quorate", "AAAA");
  }
  assert.deepEqual(seen, new Set(["a.lan", "b.lan"]));
});

testEachStore("listens on a hostname", async (member) => {
  await using client = await connect(member.endpoint);
  await using dns = await startDns(client, { host: "localhost" });
  const { address, family } = await lookup("localhost");
  const resolver = new Resolver();
  resolver.setServers([`${family === 6 ? `[${address}]` : address}:${dns.port}`]);
  assert.equal((await resolver.resolveSoa("quorate")).nsname, "ns.quorate");
});

testEachStore("serves valid CoreDNS records and ignores invalid ones", async (member) => {
  await using client = await connect(member.endpoint);
  await using dns = await startDns(client);
  const put = (path: string, value: unknown): Promise<unknown> =>
    client.kv.put(`/skydns/org/example/${path}`, typeof value === "string" ? value : JSON.stringify(value));
  await put("b/a", { host: "10.0.0.1", port: 80, ttl: 60 });
  await put("b/c", { host: "10.0.0.2", text: "hello" });
  await put("b/d", "broken");
  await put("mail/1", { host: "mx.example.com", mail: true, priority: 5 });
  const of = async (name: string, type: "A" | "SRV" | "TXT" | "MX") => (await ask(dns.port, name, type)).answers ?? [];
  await waitFor("all are known", async () => (await of("mail.example.org", "MX")).length === 1);
  assert.deepEqual(
    (await of("b.example.org", "A")).map((answer) => "ttl" in answer && [answer.ttl, answer.data]).sort(),
    [
      [300, "10.0.0.2"],
      [60, "10.0.0.1"],
    ],
  );
  const [service] = await of("a.b.example.org", "SRV");
  assert(service?.type === "SRV");
  assert.deepEqual(service.data, { priority: 10, weight: 100, port: 80, target: "a.b.example.org" });
  assert.equal((await of("c.b.example.org", "TXT")).length, 1);
  const missing = await ask(dns.port, "nobody.example.org", "A");
  assert.deepEqual([missing.rcode, missing.authorities![0]!.name], ["NXDOMAIN", "example.org"]);
});

testEachStore("resolves other names and instance hostnames upstream", async (member) => {
  await using client = await connect(member.endpoint);
  await client.kv.put("/skydns/lan/host/1", JSON.stringify({ host: "10.9.9.9" }));
  await client.kv.put("services/web/host.lan:80", JSON.stringify({ Op: 0, Addr: "host.lan:80" }));
  await using above = await startDns(client, { skyDomains: ["lan"] });
  await using dns = await startDns(client, { upstreamPort: above.port, skyDomains: ["nowhere"] });
  await waitFor("both know the registry", async () => {
    const answers = [await ask(above.port, "host.lan", "A"), await ask(dns.port, "web.service.quorate", "A")];
    return answers.every((answer) => dataOf(answer).includes("10.9.9.9"));
  });
  assert.deepEqual(dataOf(await ask(dns.port, "Host.LAN", "A", { isTcp: true })), ["10.9.9.9"]);
  // Without an upstream server, the response is a CNAME, followed by the address that this server has for its target.
  assert.deepEqual(dataOf(await ask(above.port, "web.service.quorate", "A")), ["host.lan", "10.9.9.9"]);
});

testEachStore("forwards the parents of a CoreDNS record outside the SkyDNS domains", async (member) => {
  await using client = await connect(member.endpoint);
  await client.kv.put("/skydns/org/example/www", JSON.stringify({ host: "10.9.9.9" }));
  await client.kv.put("/skydns/lan/host/1", JSON.stringify({ host: "10.9.9.9" }));
  await using above = await startDns(client, { skyDomains: [] });
  await using dns = await startDns(client, { upstreamPort: above.port, skyDomains: ["lan"] });
  for (const { port } of [above, dns]) {
    await waitFor("the records are known", async () => dataOf(await ask(port, "host.lan", "A")).length === 1);
  }
  for (const [name, type, isOwn] of [
    ["www.example.org", "A", true],
    ["www.example.org", "AAAA", true],
    ["example.org", "A", false],
    ["example.org", "MX", false],
    ["org", "NS", false],
  ] as const) {
    const response = await ask(dns.port, name, type);
    assert.deepEqual([response.rcode, response.flag_aa], ["NOERROR", isOwn], `${name} ${type}`);
  }
});

testEachStore("a forwarded UDP response respects the limits of the server and the client", async (member) => {
  await using client = await connect(member.endpoint);
  // This upstream server ignores the client's limit. The first label is the number of addresses.
  await using upstream = createSocket("udp4");
  upstream.on("message", (bytes, { port }) => {
    const { id, questions = [] } = decode(bytes);
    const { name } = questions[0]!;
    const answers = Array.from({ length: Number.parseInt(name, 10) }, (_, host) => ({
      name,
      type: "A" as const,
      data: `10.0.0.${host}`,
    }));
    upstream.send(encode({ type: "response", id, questions, answers }), port, "127.0.0.1");
  });
  await once(upstream.bind(0, "127.0.0.1"), "listening");
  await using dns = await startDns(client, { upstreamPort: upstream.address().port });
  for (const [count, udpBytesMax, isTruncated] of [
    [20, undefined, false],
    [40, undefined, true],
    [40, 600, true],
    [40, 4096, false],
    [150, 4096, true],
  ] as const) {
    const { flag_tc, answers, length } = await ask(dns.port, `${count}.lan`, "A", udpBytesMax ? { udpBytesMax } : {});
    assert.deepEqual([flag_tc, answers!.length], [isTruncated, isTruncated ? 0 : count]);
    assert(length <= Math.min(1232, udpBytesMax ?? 512));
  }
});

testEachStore("an alias of another service has that service's addresses", async (member) => {
  await using client = await connect(member.endpoint);
  await list(client, "db", 1);
  await list(client, "large", 60);
  for (const [key, host] of Object.entries({
    ...{ "alias/1": "db.service.quorate", "chain/1": "Alias.service.quorate.", "wide/1": "large.service.quorate" },
    ...{ "mixed/1": "db.service.quorate", "mixed/2": "10.0.0.9", "two/1": "db.service.quorate" },
    ...{ "two/2": "gone.service.quorate", "loop/1": "loop.service.quorate" },
  })) {
    await client.kv.put(`services/${key}`, goValue(`${host}:80`));
  }
  await using dns = await startDns(client);
  // Nothing listens on this port, so no answer can come from upstream.
  await using forwarding = await startDns(client, { upstreamPort: 1 });
  await waitFor("the registry is known", () => dns.view.isReady && forwarding.view.isReady);
  const addresses = async (service: string, { port } = dns) =>
    dataOf(await ask(port, `${service}.service.quorate`, "A"));
  assert.deepEqual(
    (await ask(dns.port, "alias.service.quorate", "A")).answers!.map(({ name, type }) => `${name} ${type}`),
    ["alias.service.quorate CNAME", "db.service.quorate A"],
  );
  assert.deepEqual(await addresses("chain"), ["alias.service.quorate", "10.0.0.1"]);
  assert.deepEqual((await addresses("mixed")).sort(), ["10.0.0.1", "10.0.0.9"]);
  assert.deepEqual(await addresses("two"), ["10.0.0.1"]);
  assert.deepEqual(await addresses("loop"), ["loop.service.quorate"]);
  assert.deepEqual(await addresses("chain", forwarding), ["10.0.0.1"]);
  assert.equal((await ask(dns.port, "wide.service.quorate", "A")).flag_tc, true);
  const additional = async () =>
    dataOf({ answers: (await ask(dns.port, "chain.service.quorate", "SRV")).additionals } as DecodedPacket);
  assert.deepEqual(await additional(), ["10.0.0.1"]);
  await client.kv.put("services/db/10.0.0.1:8080", goValue("10.0.0.2:8080"));
  await waitFor("the alias follows its target", async () => (await additional()).join() === "10.0.0.2");
});

testEachStore("rejects or ignores malformed packets and keeps serving", async (member) => {
  await using client = await connect(member.endpoint);
  await list(client, "web", 1);
  await using dns = await startDns(client);
  await waitFor("the registry is known", () => dns.view.isReady);
  const header = (flags: number, counts: readonly number[]): Buffer => {
    const bytes = Buffer.alloc(12);
    for (const [index, value] of [7, flags, ...counts].entries()) bytes.writeUInt16BE(value, 2 * index);
    return bytes;
  };
  const codeOf = async (packet: Buffer): Promise<number> => (await send(dns.port, packet)).readUInt16BE(2) & 15;
  assert.equal(await codeOf(header(0, [1, 0, 0, 0])), 1);
  assert.equal(await codeOf(header(0, [65_535, 65_535, 65_535, 65_535])), 1);
  assert.equal(await codeOf(header(0x2800, [1, 0, 0, 0])), 4);
  assert.equal((await ask(dns.port, "web.service.quorate", "AXFR")).rcode, "REFUSED");
  assert.deepEqual(dataOf(await ask(dns.port, "web.service.quorate", "A")), ["10.0.0.1"]);
});

test("survives ten thousand malformed packets", async () => {
  const { answered, ignored } = await fuzzDns(seedFromEnvironment(), 10_000);
  assert(answered > 1_000 && ignored > 100);
});
