// The DNS, Consul, Prometheus and xDS requests of a registry server.
import assert from "node:assert/strict";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { encode, type OptAnswer, type RecordType } from "dns-packet";
import type { Client } from "../../../sdk/index.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";
import { send } from "../../tools/discovery/dns-support.ts";
import { XdsClient } from "../../tools/discovery/xds-support.ts";
import { host, launchProgram, type ManagedMember, password } from "./deployment.ts";
import type { Case, Meter } from "./meter.ts";
import { addressOf, brokenConnections, expectStatus, keptAlive } from "./requests.ts";

const mebibyte = 2 ** 20;
const codes = { ok: 0, malformed: 1, unknownName: 3, refused: 5 } as const;

/** Serves `web` with 3 instances and `fleet` with 40. */
export async function startRegistry(t: TestContext, meter: Meter, member: ManagedMember, admin: Client) {
  for (const [service, count] of Object.entries({ web: 3, fleet: 40 })) {
    for (let number = 1; number <= count; number++) {
      const Addr = `10.0.0.${number}:80`;
      await admin.kv.put(`services/${service}/${Addr}`, JSON.stringify({ Addr }));
    }
  }
  const pki = new TestPki();
  t.after(() => pki[Symbol.dispose]());
  const authority = pki.authority("root");
  const { certFile, keyFile } = authority.issue({ hosts: [host, "localhost"] });
  const [dnsPort, httpPort, xdsPort] = (await freePorts(3)) as [number, number, number];
  const { pid } = launchProgram(t, meter, [
    ...["registry", "serve", ...member.clientFlags, `--cert-file=${certFile}`, `--key-file=${keyFile}`],
    ...[`--dns-addr=${host}:${dnsPort}`, `--http-addr=${host}:${httpPort}`, `--xds-addr=${host}:${xdsPort}`],
    ...["--consul-kv-prefix=*", "--consul-register", "--check-allow=none"],
  ]);
  const url = `https://${host}:${httpPort}`;
  await waitFor("the registry server is ready", () => expectStatus(200, `${url}/ready`).then(Boolean, () => false));
  return { pid, url, dnsPort, httpPort, xdsPort, ca: Buffer.from(authority.certPem) };
}
type RegistryServer = Awaited<ReturnType<typeof startRegistry>>;

function queryOf(name: string, type: RecordType, option?: { code: number; data: Buffer }): Buffer {
  const extensions = { type: "OPT", name: ".", udpPayloadSize: 1232, options: [option] } as unknown as OptAnswer;
  return encode({ type: "query", questions: [{ name, type }], additionals: option === undefined ? [] : [extensions] });
}

const cookieOf = (id: number) => ({ code: 10, data: Buffer.from(String(id).padStart(8, "0")) });

/** Returns a function that sends a query over UDP and asserts the response code. */
function udpClient(t: TestContext, port: number): (code: number, query: Buffer) => Promise<void> {
  const idle: Socket[] = [];
  t.after(() => {
    for (const socket of idle) socket.close();
  });
  return async (code, query) => {
    const socket = idle.pop() ?? createSocket("udp4").unref();
    socket.send(query, port, host);
    const [response] = await once(socket, "message");
    idle.push(socket);
    assert.equal(response[3] & 15, code);
  };
}

export function registryCases(t: TestContext, server: RegistryServer, admin: Client): Case[] {
  const { url, dnsPort, httpPort, xdsPort, ca } = server;
  const ask = udpClient(t, dnsPort);
  const agent = keptAlive(t);
  const web = queryOf("web.service.quorate", "A");
  const as = (token: string) => ({ headers: { "x-consul-token": token } });
  const put = (path: string, body = "") =>
    expectStatus(200, `${url}/v1/agent/${path}`, { method: "PUT", body, ...as(`admin:${password}`) }, agent);
  return [
    { name: "DNS, repeated query", count: 1000, run: () => ask(codes.ok, web) },
    {
      name: "DNS, new cookie",
      count: 1000,
      run: (id) => ask(codes.ok, queryOf("web.service.quorate", "SRV", cookieOf(id))),
    },
    {
      name: "DNS, name outside the zones",
      count: 1000,
      run: (id) => ask(codes.refused, queryOf(`n${id}.example`, "A")),
    },
    {
      name: "DNS, malformed query",
      count: 1000,
      run: (id) => ask(codes.malformed, queryOf(`n${id}`, "A").subarray(0, -2)),
    },
    { name: "DNS over TCP", count: 300, run: () => send(dnsPort, web, true) },
    brokenConnections("DNS port", dnsPort),
    { name: "HTTPS connection", count: 60, run: () => expectStatus(200, `${url}/v1/health/service/web`) },
    brokenConnections("HTTP port", httpPort),
    { name: "unknown HTTP path", count: 300, run: (id) => expectStatus(404, `${url}/p${id}`, {}, agent) },
    {
      name: "blocking query that times out",
      count: 300,
      concurrency: 30,
      run: (id) => expectStatus(200, `${url}/v1/health/service/web?index=${2 ** 40 + id}&wait=1ms`, {}, agent),
    },
    {
      name: "Consul KV read",
      count: 300,
      run: () => expectStatus(404, `${url}/v1/kv/k`, as(`admin:${password}`), agent),
    },
    {
      name: "wrong Consul token",
      count: 25,
      // Each rejection is delayed by a second.
      concurrency: 25,
      run: (id) => expectStatus(403, `${url}/v1/kv/k`, as(`admin:${id}`), { localAddress: addressOf(id) }),
    },
    {
      // New service names, which fill two bounded tables, have their own case.
      name: "Consul registration of a new instance, removed",
      count: 100,
      concurrency: 25,
      run: async (id) => {
        await put(
          "service/register",
          JSON.stringify({ ID: `c${id}`, Name: "web", Address: "10.0.1.1", Port: 80, Check: { TTL: "1m" } }),
        );
        await put(`service/deregister/c${id}`);
      },
    },
    {
      name: "new service in the store, removed",
      count: 300,
      concurrency: 50,
      run: async (id) => {
        await admin.kv.put(`services/s${id}/a`, '{"Addr":"10.0.2.1:80"}');
        await admin.kv.delete(`services/s${id}/a`);
      },
    },
    {
      name: "xDS connection with a new name",
      count: 50,
      concurrency: 25,
      run: async (id) => {
        using client = new XdsClient(`localhost:${xdsPort}`, { id: `node${id}` }, ca);
        await client.fetch("listener", [`s${id}`, "web"]);
      },
    },
    brokenConnections("xDS port", xdsPort),
  ];
}

export function registryCaches(t: TestContext, { url, dnsPort }: RegistryServer): Case[] {
  const ask = udpClient(t, dnsPort);
  const agent = keptAlive(t);
  const overfilled = { rounds: 9, maxBytes: 64 * mebibyte };
  const fleet = queryOf("fleet.service.quorate", "SRV", cookieOf(0));
  /** Randomizes the case of a name, as many resolvers do. */
  const spelled = (name: string, id: number): string =>
    name.replace(/[a-z]/g, (letter, at) => (Math.imul(id, 0x9e3779b1) & (1 << at) ? letter.toUpperCase() : letter));
  return [
    {
      name: "DNS cache, unknown names",
      count: 5000,
      cache: overfilled,
      run: (id) => ask(codes.unknownName, queryOf(`n${id}.service.quorate`, "A")),
    },
    {
      name: "DNS cache, rotations of 40 records",
      count: 160,
      cache: overfilled,
      async run(id) {
        const query = queryOf(spelled("fleet.service.quorate", id), "SRV");
        // The second query makes the cache keep the records.
        await ask(codes.ok, query);
        await ask(codes.ok, query);
      },
    },
    {
      name: "HTTP cache, 1,000 short responses",
      count: 1000,
      // Overfilling it with these would take too long, so each may take what the cache counts for it.
      cache: { rounds: 1, maxBytes: 1000 * 1024 },
      async run(id) {
        await expectStatus(200, `${url}/v1/health/service/s${id}`, {}, agent);
        // These responses take the rest of a slab in Node's pool of buffers.
        for (let count = 0; count < 4; count++) await ask(codes.ok, fleet);
      },
    },
    {
      name: "HTTP cache, long responses",
      count: 110,
      cache: overfilled,
      run: (id) => expectStatus(200, `${url}/v1/health/service/fleet?pretty&n=${id}`, {}, agent),
    },
  ];
}
