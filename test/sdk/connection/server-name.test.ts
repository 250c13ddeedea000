// A server behind a tunnel or NAT has a certificate for another IP address than the one that is dialed.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createSecureServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { httpGet } from "../../../lib/net/system-http-get.ts";
import { connect } from "../../../sdk/index.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";

test("an IP address in tls.serverName is verified, and is not sent in SNI", async (t) => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { keyPem: key, certPem: cert } = authority.issue({ commonName: "server", hosts: ["192.0.2.1"] });
  const server = createSecureServer({ key, cert, allowHTTP1: true }, (_, response) => {
    // An empty gRPC message.
    response.addTrailers({ "grpc-status": "0" });
    response.writeHead(200, { "content-type": "application/grpc" }).end(Buffer.alloc(5));
  });
  const names = new Set<unknown>();
  server.on("secureConnection", ({ servername }) => names.add(servername));
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const endpoint = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const tls = { ca: authority.certPem, serverName: "192.0.2.1" };

  await using _client = await connect({ endpoints: endpoint, tls, connectTimeout: "60s" });
  await httpGet(endpoint, "/", { tls, timeoutMs: 60_000 });
  await assert.rejects(
    httpGet(endpoint, "/", { tls: { ...tls, serverName: "192.0.2.2" }, timeoutMs: 60_000 }),
    /192\.0\.2\.2 is not in the cert's list/,
  );
  assert.deepEqual([...names], [false]);
});
