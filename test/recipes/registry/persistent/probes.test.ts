// Tests of the HTTP, TCP and gRPC probes, and of the allow list that restricts them.
import assert from "node:assert/strict";
import dns from "node:dns/promises";
import { once } from "node:events";
import { createServer as createHttp2Server, createSecureServer } from "node:http2";
import { syncBuiltinESMExports } from "node:module";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { createServer, ServerError, Status } from "nice-grpc";
import { HealthDefinition } from "../../../../proto/gen/health/v1/health.ts";
import { ProbeAllowList } from "../../../../recipes/for-tools.ts";
import type { PersistentCheck } from "../../../../recipes/index.ts";
import { createProbe } from "../../../../recipes/registry/persistent/probes.ts";
import { createSelfSigned } from "../../../../server/transport/tls/self-signed.ts";
import { startHttpTarget } from "../../registry/health-support.ts";

const probe = (check: PersistentCheck, allow = ["127.0.0.1:*"], signal = AbortSignal.timeout(60_000)) =>
  createProbe(check, new ProbeAllowList(allow))({ signal });

test("the allow list matches networks and ports, and denies everything else", () => {
  const list = new ProbeAllowList(["10.0.0.0/8:5432", "192.168.1.7:8000-8999", "[::/0]:443"]);
  const allows = (target: string): boolean => list.allows(target.split(" ")[0]!, Number(target.split(" ")[1]));
  for (const target of ["10.9.9.9 5432", "::ffff:10.0.0.1 5432", "192.168.1.7 8000", "192.168.1.7 8999", "::1 443"]) {
    assert(allows(target), target);
  }
  for (const target of [
    ...["10.0.0.1 5433", "11.0.0.1 5432", "192.168.1.8 8000", "192.168.1.7 9000", "db 5432", "010.0.0.1 5432"],
    ...["127.0.0.1 443", "::ffff:127.0.0.1 443", "0:0:0:0:0:FFFF:7F00:1 443", "fe80::1%eth0 443"],
  ]) {
    assert(!allows(target), target);
  }
  assert(!new ProbeAllowList([]).allows("127.0.0.1", 80));
  for (const rule of ["", "*", "10.0.0.0/8", "db:5432", "10.0.0.0/33:1", "10.0.0.0/:1", "::1:80", "10.0.0.1:9-1"]) {
    assert.throws(() => new ProbeAllowList([rule]), /invalid allow list rule/, rule);
  }
});

test("a probe connects only to the resolved address that was allowed", async (t) => {
  await using target = await startHttpTarget();
  const { port } = target;
  for (const check of [{ tcp: `localhost:${port}` }, { grpc: target.address }, { http: `http://0x7f.1:${port}/` }]) {
    await assert.rejects(probe(check, ["10.0.0.0/8:*", `127.0.0.1:${port + 1}`]), /not on the allow list/);
  }
  assert.equal(target.connections, 0);
  // This name resolves only once, so a second lookup would fail. Nothing listens on the first allowed address.
  const addresses = ["10.0.0.1", "::1", "127.0.0.1"].map((address) => ({ address, family: address === "::1" ? 6 : 4 }));
  const lookup = t.mock.method(dns, "lookup", async () => addresses);
  syncBuiltinESMExports();
  try {
    await probe({ http: `http://rebinding.invalid:${port}/` }, ["127.0.0.0/8:*", "[::1/128]:*"]);
    assert.deepEqual([lookup.mock.callCount(), target.connections], [1, 1]);
  } finally {
    lookup.mock.restore();
    syncBuiltinESMExports();
  }
});

test("an HTTP probe reads no body, limits the headers and hides credentials", async () => {
  const seen: unknown[] = [];
  await using target = await startHttpTarget(({ url, method, headers }, response) => {
    if (url === "/endless") response.write("x");
    else if (url === "/headers") response.writeHead(200, { big: "x".repeat(20_000) }).end();
    else if (url !== "/silent") {
      seen.push(url, method, headers.host, headers.authorization);
      response.writeHead(500).end("secret");
    }
  });
  const at = (path: string): PersistentCheck => ({ http: `http://${target.address}${path}` });
  await probe(at("/endless"));
  await assert.rejects(probe(at("/headers")), { code: "HPE_HEADER_OVERFLOW" });
  await assert.rejects(probe(at("/silent"), undefined, AbortSignal.timeout(20)), /abort/);
  await assert.rejects(probe({ http: `http://u:p@${target.address}/?a`, method: "HEAD", headers: { Host: "db" } }), {
    message: `http://${target.address}/ returned HTTP status 500`,
  });
  assert.deepEqual(seen, ["/?a", "HEAD", "db", `Basic ${btoa("u:p")}`]);
});

test("an HTTP probe follows redirects to allowed targets only, and warns on status 429", async () => {
  const credentials: unknown[] = [];
  await using denied = await startHttpTarget();
  await using target = await startHttpTarget(({ url = "", headers }, response) => {
    const [, status, location] = /^\/(\d+)(?:\?(.*))?$/.exec(url)!;
    if (status === "200") credentials.push([headers.authorization, headers["x-key"]]);
    response.writeHead(Number(status), location === undefined ? {} : { location }).end();
  });
  const get = (path: string, options: PersistentCheck = {}) =>
    probe({ http: `http://u:p@${target.address}${path}`, headers: { "x-key": "k" }, ...options }, [target.address]);
  assert.equal(await get("/302?/307?/200"), undefined);
  assert.equal(await get(`/301?http://localhost:${target.port}/200`), undefined);
  assert.deepEqual(credentials, [
    [`Basic ${btoa("u:p")}`, "k"],
    [undefined, undefined],
  ]);
  assert.equal(await get("/302?/429"), `http://${target.address}/429 returned HTTP status 429`);
  await assert.rejects(get("/302?/503"), /status 503/);
  await assert.rejects(get("/302"), /status 302/);
  await assert.rejects(get("/304?/200"), /status 304/);
  await assert.rejects(get("/302?/200", { followRedirects: false }), /status 302/);
  await assert.rejects(get("/302?ftp://127.0.0.1/"), /no HTTP URL/);
  await assert.rejects(get(`${"/302?".repeat(11)}/200`), /more than 10 times/);
  await assert.rejects(get(`/302?${denied.url}`), /not on the allow list/);
  assert.equal(denied.connections, 0);
});

test("probes over TLS verify the certificate unless told otherwise, and send the server name", async (t) => {
  const names: unknown[] = [];
  const { keyPem: key, certificatePem: certificate } = await createSelfSigned({
    hosts: ["db.example"],
    validYears: 1,
    nowMs: Date.now(),
  });
  const server = createSecureServer({ key, cert: certificate, allowHTTP1: true }, (_, response) => {
    response.writeHead(200, { "grpc-status": "0" }).end(Buffer.from([0, 0, 0, 0, 2, 8, 1]));
  });
  server.on("secureConnection", ({ servername }) => names.push(servername));
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  for (const check of [{ http: url }, { grpc: url }]) {
    await assert.rejects(probe(check), /certificate/);
    await probe({ ...check, tlsSkipVerify: true, tlsServerName: "db.example" });
    await probe({ ...check, tlsSkipVerify: true, tlsServerName: "192.0.2.1" });
  }
  assert.deepEqual(names.filter(Boolean), ["db.example", "db.example"]);
});

test("a gRPC probe passes only for SERVING, and limits the response", async (t) => {
  const long = "s".repeat(200);
  const server = createServer();
  server.add(
    { ...HealthDefinition, methods: { check: HealthDefinition.methods.check } },
    {
      async check({ service }) {
        const status = ({ "": 1, [long]: 1, stopped: 2, starting: 0 } as const)[service];
        if (status === undefined) throw new ServerError(Status.NOT_FOUND, "unknown");
        return { status };
      },
    },
  );
  t.after(() => server.forceShutdown());
  const address = `127.0.0.1:${await server.listen("127.0.0.1:0")}`;
  await probe({ grpc: address });
  await probe({ grpc: `${address}/${long}` });
  await assert.rejects(probe({ grpc: `${address}/stopped` }), /status is NOT_SERVING/);
  await assert.rejects(probe({ grpc: `${address}/starting` }), /status is UNKNOWN/);
  await assert.rejects(probe({ grpc: `${address}/other` }), /unknown service "other"/);

  await using http1 = await startHttpTarget();
  await assert.rejects(probe({ grpc: http1.address }));
  const flooding = createHttp2Server((_, response) => void response.write(Buffer.alloc(10_000)));
  t.after(() => void flooding.close());
  await once(flooding.listen(0, "127.0.0.1"), "listening");
  await assert.rejects(probe({ grpc: `127.0.0.1:${(flooding.address() as AddressInfo).port}` }), /exceeds 4096 bytes/);
});
