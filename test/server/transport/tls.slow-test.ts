// Tests TLS listeners: client verification, certificate reloading and handshake limits.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import { ChannelCredentials, createChannel, createClient } from "nice-grpc";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { HandshakeLimiter } from "../../../server/transport/tls/handshake-limiter.ts";
import { loadOrCreateSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { TlsContext, type TlsOptions } from "../../../server/transport/tls/tls-context.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { type CertificateFiles, TestPki } from "./support/certificates.ts";
import { BareSocket, http1, http2, http2On } from "./support/clients.ts";
import { EchoDefinition } from "./support/echo-service.ts";
import { createTestMux, type TestMux } from "./support/test-mux.ts";

/** Runs `use` with a mux whose certificate is issued by `pki`. */
async function withTls(
  more: Partial<TlsOptions>,
  use: (open: TestMux, server: { readonly certFile: string; readonly keyFile: string }, ca: string) => Promise<void>,
  pki: TestPki,
): Promise<void> {
  const authority = pki.authority("server authority");
  const server = authority.issue({ commonName: "server", hosts: ["localhost", "127.0.0.1"] });
  await using open = await createTestMux({ tlsOptions: { ...server, ...more } });
  await use(open, server, authority.certPem);
}

/** Completes a TLS handshake, or rejects with the client's error. A closed connection counts as an error. */
function handshake(options: ConnectionOptions): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const socket = connectTls({ servername: "localhost", ...options }, () => resolve(socket));
    socket.on("error", reject);
    socket.on("close", () => reject(new Error("closed")));
  });
}

test("tls: the protocol is negotiated by ALPN, or detected from the first bytes without it", async () => {
  using pki = new TestPki();
  await withTls(
    {},
    async (open, _server, ca) => {
      const { url, port } = await open.listen("https://localhost:0");
      assert.equal((await http2(`${url}/page`, {}, { ca })).headers["x-protocol"], "HTTP/2");
      assert.equal(
        (await http1(`${url}/page`, {}, { ca, ALPNProtocols: ["http/1.1"] })).headers["x-protocol"],
        "HTTP/1.1",
      );
      assert.equal((await http1(`${url}/page`, {}, { ca, ALPNProtocols: [] })).headers["x-protocol"], "HTTP/1.1");
      assert.equal(JSON.parse((await http2(`${url}/echo`, {}, { ca })).body).isTls, true);
      const credentials = ChannelCredentials.createSsl(Buffer.from(ca));
      const channel = createChannel(`https://localhost:${port}`, credentials);
      assert.deepEqual(await createClient(EchoDefinition, channel).unary({ text: "tls" }), { text: "tls" });
      channel.close();
      assert.equal(open.logger.lines.filter(({ level }) => level === "warn").length, 0);
    },
    pki,
  );
});

test("tls: only the configured versions and cipher suites are accepted", async () => {
  using pki = new TestPki();
  const negotiated = async (options: Partial<TlsOptions>, client: ConnectionOptions): Promise<string> => {
    let result = "";
    await withTls(
      options,
      async (open, _server, ca) => {
        const { port } = await open.listen("https://localhost:0");
        const socket = await handshake({ port: port!, ca, ...client }).catch(() => undefined);
        result = socket === undefined ? "refused" : `${socket.getProtocol()} ${socket.getCipher().name}`;
        socket?.destroy();
      },
      pki,
    );
    return result;
  };
  assert.match(await negotiated({}, {}), /^TLSv1\.3 /);
  assert.match(await negotiated({}, { maxVersion: "TLSv1.2" }), /^TLSv1\.2 ECDHE-ECDSA-/);
  const old = { minVersion: "TLSv1", maxVersion: "TLSv1.1", ciphers: "DEFAULT@SECLEVEL=0" } as const;
  assert.equal(await negotiated({}, old), "refused");
  assert.equal(await negotiated({ minVersion: "TLS1.3" }, { maxVersion: "TLSv1.2" }), "refused");
  assert.match(await negotiated({ maxVersion: "TLS1.2" }, {}), /^TLSv1\.2 /);
  // RFC 9113 section 9.2.2: no block ciphers for HTTP/2 unless the operator insists.
  const cbc = { maxVersion: "TLSv1.2", ciphers: "ECDHE-ECDSA-AES128-SHA256" } as const;
  assert.equal(await negotiated({}, cbc), "refused");
  const insisting = { cipherSuites: ["TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"] };
  assert.equal(await negotiated(insisting, cbc), "TLSv1.2 ECDHE-ECDSA-AES128-SHA256");
});

test("tls: invalid options are rejected at startup", async () => {
  using pki = new TestPki();
  const server = pki.authority("a").issue({});
  const other = pki.authority("b").issue({});
  const make = (more: Partial<TlsOptions>) => async () =>
    (await TlsContext.open({ ...server, ...more }, systemClock, silentLogger)).close();
  await assert.rejects(make({ minVersion: "TLS1.1" }), /unexpected TLS version "TLS1.1"/);
  await assert.rejects(make({ minVersion: "TLS1.3", maxVersion: "TLS1.2" }), /min version .* greater than max/);
  await assert.rejects(make({ minVersion: "TLS1.3", cipherSuites: ["TLS_AES_128_GCM_SHA256"] }), /only TLS1.3/);
  await assert.rejects(make({ cipherSuites: ["TLS_NOTHING"] }), /unexpected TLS cipher suite "TLS_NOTHING"/);
  await assert.rejects(make({ allowedCommonNames: ["a"], allowedHostnames: ["b"] }), /mutually exclusive/);
  await assert.rejects(make({ keyFile: other.keyFile }), /--key-file .*not the key of the first certificate/);
  await assert.rejects(make({ certFile: "/nowhere" }), /ENOENT/);
  await assert.rejects(make({ crlFile: server.certFile }), /contains no revocation list/);
});

test("tls: every listener and protocol applies the same rules to clients", async () => {
  using pki = new TestPki();
  const authority = pki.authority("client authority");
  const stranger = pki.authority("stranger");
  const good = authority.issue({ commonName: "alice", hosts: ["client.example.com", "127.0.0.1"] });
  const revoked = authority.issue({ commonName: "alice" });
  const expired = authority.issue({ commonName: "alice", validUntilMs: Date.now() - 60_000 });
  const early = authority.issue({ commonName: "alice", validFromMs: Date.now() + 3600_000 });
  const mallory = authority.issue({ commonName: "mallory", hosts: ["mallory.example.com"] });
  const foreign = stranger.issue({ commonName: "alice" });
  const base = { trustedCaFile: authority.certFile, crlFile: authority.revoke([revoked.serial]) };
  // Each case has the rules and the expected result for each client.
  const byName = [
    [good, undefined],
    [mallory, /common name "mallory" is not allowed/],
  ] as const;
  const byHost = [
    [good, undefined],
    [mallory, /none of the allowed host names/],
    [authority.issue({ commonName: "client.example.com" }), /none of the allowed host names/],
  ] as const;
  const always = [
    [good, undefined],
    [undefined, /certificate is missing/],
    [foreign, /not trusted/],
    [stranger, /not trusted/],
    [expired, /not trusted: CERT_HAS_EXPIRED/],
    [early, /not trusted: CERT_NOT_YET_VALID/],
    [revoked, /is revoked/],
  ] as const;
  const matrix = [
    [base, always],
    [{ ...base, allowedCommonNames: ["bob", "alice"] }, [...always, ...byName]],
    [{ ...base, allowedHostnames: ["client.example.com"] }, byHost],
    [{ ...base, allowedHostnames: ["127.0.0.1"] }, byHost.slice(0, 2)],
    [{ ...base, minVersion: "TLS1.3" }, always],
    [{ ...base, maxVersion: "TLS1.2" }, always],
  ] as const;
  using folder = scopedTempDir();
  for (const [number, [options, clients]] of matrix.entries()) {
    await withTls(
      options,
      async (open, _server, ca) => {
        const path = join(folder.path, `${number}.sock`);
        const { port } = await open.listen("https://localhost:0");
        await open.listen(`unixs://${path}`);
        for (const [client, reason] of clients) {
          const identity = client === undefined ? {} : { cert: client.certPem, key: client.keyPem };
          for (const target of [{ port: port!, host: "127.0.0.1" }, { path }]) {
            for (const protocol of ["h2", "http/1.1"]) {
              open.logger.lines.length = 0;
              const answer = await ask({ ...identity, ca, ...target, ALPNProtocols: [protocol] });
              if (reason === undefined) assert.equal(answer, "200 a page");
              else {
                assert.match(answer, reason, "it is told why");
                const line = await open.logger.until(
                  ({ message }) => message === "rejected connection on client endpoint",
                );
                assert.match(String(line.fields["reason"]), reason);
                assert.equal(open.rejections.at(-1), "certificate");
              }
            }
          }
        }
      },
      pki,
    );
  }
});

/** Requests `/page` and returns the response, the rejection reason, or that the connection was closed. */
async function ask(options: ConnectionOptions & { readonly ALPNProtocols: readonly string[] }): Promise<string> {
  try {
    const connection = { servername: "localhost", ...options, ALPNProtocols: [...options.ALPNProtocols] };
    if (options.ALPNProtocols[0] === "h2") {
      const session = connectHttp2("https://localhost", { createConnection: () => connectTls(connection) });
      try {
        return await new Promise<string>((resolve, reject) => {
          session.on("error", reject);
          session.on("close", () => reject(new Error("closed")));
          session.on("goaway", (_code, _lastStreamId, text) => resolve(`turned away: ${text}`));
          http2On(session, "/page").then(({ status, body }) => resolve(`${status} ${body.trim()}`), reject);
        });
      } finally {
        session.destroy();
      }
    }
    const { status, body } = await http1("https://localhost/page", {}, {
      agent: undefined,
      createConnection: () => connectTls(connection),
    } as object);
    return `${status} ${body.trim()}`;
  } catch {
    return "closed";
  }
}

test("tls: handlers can access the client certificate", async () => {
  using pki = new TestPki();
  const authority = pki.authority("client authority");
  const client = authority.issue({ commonName: "alice", hosts: ["a.example.com", "10.1.2.3"] });
  const { url, certificate } = await new Promise<{ url: string; certificate: unknown }>((resolve, reject) => {
    withTls(
      { trustedCaFile: authority.certFile },
      async (open, _server, ca) => {
        const seen: unknown[] = [];
        open.grpc.add({ who: { ...EchoDefinition.unary, path: "/test.Who/Am" } } as const, {
          who: async (_request: object, context: object) => {
            seen.push((context as { connection: { clientCertificate: unknown } }).connection.clientCertificate);
            return {};
          },
        });
        const listener = await open.listen("https://localhost:0");
        const channel = createChannel(
          `https://localhost:${listener.port}`,
          ChannelCredentials.createSsl(Buffer.from(ca), Buffer.from(client.keyPem), Buffer.from(client.certPem)),
        );
        await createClient({ who: { ...EchoDefinition.unary, path: "/test.Who/Am" } } as const, channel).who({});
        channel.close();
        resolve({ url: listener.url, certificate: seen[0] });
      },
      pki,
    ).catch(reject);
  });
  assert.match(url, /^https:\/\/localhost:\d+$/);
  assert.deepEqual(certificate, { commonName: "alice", dnsNames: ["a.example.com"], ipAddresses: ["10.1.2.3"] });
});

test("tls: sessions are not resumed when client certificates are verified", async () => {
  using pki = new TestPki();
  const authority = pki.authority("client authority");
  const client = authority.issue({ commonName: "alice" });
  for (const [options, mayResume] of [
    [{}, true],
    [{ trustedCaFile: authority.certFile }, false],
  ] as const) {
    for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
      await withTls(
        options,
        async (open, _server, ca) => {
          const { port } = await open.listen("https://localhost:0");
          const identity = {
            cert: client.certPem,
            key: client.keyPem,
            ca,
            port: port!,
            maxVersion,
            ALPNProtocols: ["http/1.1"],
          };
          let session: Buffer | undefined;
          const first = await handshake(identity);
          first.on("session", (given: Buffer) => {
            session = given;
          });
          first.write("GET /page HTTP/1.1\r\nhost: x\r\n\r\n");
          await new Promise((resolve) => first.once("data", resolve));
          session ??= first.getSession();
          first.destroy();
          const second = await handshake({ ...identity, ...(session === undefined ? {} : { session }) });
          assert.equal(second.isSessionReused(), mayResume, maxVersion);
          second.destroy();
        },
        pki,
      );
    }
  }
});

test("tls: updated certificate files apply to new connections, and invalid files are ignored", async () => {
  using pki = new TestPki();
  const clients = pki.authority("client authority");
  const client = clients.issue({ commonName: "alice" });
  const identity = { cert: client.certPem, key: client.keyPem };
  const crlFile = clients.revoke([]);
  const servers = pki.authority("server authority");
  const server = servers.issue({ hosts: ["localhost"] });
  const ca = servers.certPem;
  await using open = await createTestMux({ tlsOptions: { ...server, trustedCaFile: clients.certFile, crlFile } });
  const { port } = await open.listen("https://localhost:0");
  const serialNow = async (): Promise<string> => {
    const socket = await handshake({ port: port!, ca, ...identity });
    const serial = socket.getPeerX509Certificate()!.serialNumber.toLowerCase();
    socket.destroy();
    return serial;
  };
  const isShown = async ({ serial }: CertificateFiles): Promise<boolean> =>
    (await serialNow()) === serial.toString("hex");
  const replace = (): CertificateFiles => servers.issue({ hosts: ["localhost"], into: server });
  assert(await isShown(server));
  const before = connectHttp2("https://localhost", {
    createConnection: () =>
      connectTls({ port: port!, ca, servername: "localhost", ...identity, ALPNProtocols: ["h2"] }),
  });
  assert.equal((await http2On(before, "/page")).status, 200);
  // The first poll reloads silently, so replace the files to detect that it has run.
  const early = replace();
  await waitFor("the first look at the files", () => isShown(early));
  open.logger.lines.length = 0;
  const replaced = replace();
  await waitFor("the next look", () => isShown(replaced));
  assert(open.logger.lines.some(({ message }) => message === "reloaded TLS certificates"));
  assert.equal((await http2On(before, "/page")).status, 200);

  open.logger.lines.length = 0;
  writeFileSync(server.certFile, replaced.certPem.slice(0, 200));
  await open.logger.until(({ message }) => message.startsWith("failed to reload TLS certificates"));
  assert(await isShown(replaced));
  const repaired = replace();
  await waitFor("the repaired files are read", () => isShown(repaired));

  before.on("error", () => undefined);
  writeFileSync(crlFile, readFileSync(clients.revoke([client.serial])));
  const answer = (): Promise<string> => ask({ port: port!, ca, ...identity, ALPNProtocols: ["h2"] });
  await waitFor("the client is not let in any more", async () => /is revoked/.test(await answer()));
  await waitFor("the open connection of the revoked client is closed", () => before.destroyed);
});

test("tls: a plaintext connection to a TLS port is closed and logged", async () => {
  using pki = new TestPki();
  await withTls(
    {},
    async (open) => {
      const { port } = await open.listen("https://127.0.0.1:0");
      for (const [bytes, reason] of [
        ["GET / HTTP/1.1\r\nhost: x\r\n\r\n", /plain HTTP on a TLS port/],
        ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", /received plaintext or an unsupported TLS version/],
        [Buffer.alloc(64, 0x41), /TLS/],
      ] as const) {
        open.logger.lines.length = 0;
        const client = await BareSocket.connect(port!);
        client.write(bytes);
        await client.closed();
        const line = await open.logger.until(({ message }) => message === "rejected connection on client endpoint");
        assert.match(String(line.fields["reason"]), reason);
      }
      assert.deepEqual(open.rejections, ["handshake", "handshake", "handshake"]);
    },
    pki,
  );
});

test("tls: pending handshakes are limited and time out, while normal clients still connect", async () => {
  using pki = new TestPki();
  const authority = pki.authority("server authority");
  const server = authority.issue({ hosts: ["localhost", "127.0.0.1"] });
  const limits = { maxHandshakes: 40, maxHandshakesPerAddress: 30, handshakeTimeoutMs: 3_000 };
  await using open = await createTestMux({ limits, tlsOptions: server });
  const { port, url } = await open.listen("https://127.0.0.1:0");
  // Half of the connections send nothing, and half send a partial handshake.
  const hello = Buffer.from("160301020001", "hex");
  const attackers = await Promise.all(
    Array.from({ length: 200 }, async (_, i) => {
      const client = await BareSocket.connect(port!);
      if (i % 2 === 0) client.write(hello);
      return client;
    }),
  );
  await open.logger.until(({ fields }) => fields["reason"] === "too many pending TLS handshakes");
  assert(open.mux.handshakeCount <= limits.maxHandshakes);
  // The oldest handshake gives way, even to a client with the attacker's address.
  (await handshake({ port: port!, host: "127.0.0.1", ca: authority.certPem })).destroy();
  const elsewhere = connect({ port: port!, host: "127.0.0.1", localAddress: "127.0.0.2" });
  const other = await handshake({ socket: elsewhere, ca: authority.certPem });
  other.destroy();
  await Promise.all(attackers.map((client) => client.closed()));
  assert.equal((await http2(`${url}/page`, {}, { ca: authority.certPem })).status, 200);
  while (open.mux.handshakeCount > 0) await new Promise(setImmediate);
  while (open.mux.connectionCount > 0) await new Promise(setImmediate);
});

test("tls: a burst of handshakes from one address is not cut short, but stalled ones give way", async () => {
  const clock = new VirtualClock();
  const evictedPorts: unknown[] = [];
  const limiter = new HandshakeLimiter(10, 3, clock, ({ remotePort }) => evictedPorts.push(remotePort));
  const enter = (remotePort: number) =>
    limiter.enter({ remoteAddress: "10.0.0.1", remotePort, once: () => undefined } as never);
  for (const port of [1, 2, 3, 4, 5]) enter(port);
  assert.deepEqual(evictedPorts, []);
  await clock.advance(2000);
  enter(6);
  assert.deepEqual(evictedPorts, [1, 2, 3]);
});

test("tls: an auto-generated certificate can serve connections", async () => {
  using folder = scopedTempDir();
  const files = await loadOrCreateSelfSigned(folder.path, {
    hosts: ["localhost", "127.0.0.1"],
    validYears: 1,
    nowMs: Date.now(),
  });
  await using open = await createTestMux({ tlsOptions: files });
  const { url } = await open.listen("https://127.0.0.1:0");

  assert.equal((await http2(`${url}/page`, {}, { ca: readFileSync(files.certFile) })).status, 200);
  await assert.rejects(http2(`${url}/page`), /self-signed/);
});
