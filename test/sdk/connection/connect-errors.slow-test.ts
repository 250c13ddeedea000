// Connection errors must state the cause and the remedy.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  type Client,
  type ClientOptions,
  connect,
  InvalidArgumentError,
  QuorateError,
  type TlsOptions,
} from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { type ServerUnderTest, targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, rejection } from "../harness.ts";
import { testCertificate, testKey } from "./tls-fixture.ts";

/** Returns the error message of a wait for a connection that times out after an attempt has failed. */
async function failureOf(client: Client): Promise<string> {
  void client.waitForReady().catch(() => undefined);
  await waitFor("an attempt has failed", () => client.inspect().endpoints[0]?.lastFailure !== undefined, 60_000);
  const error = await rejection(client.waitForReady({ timeout: "10ms" }));
  assert(error instanceof QuorateError && error.code === "TIMEOUT", String(error));
  return error.message;
}

const lazily = { lazy: true, connectTimeout: "60s" } as const;

async function failing(endpoints: string, options: Partial<ClientOptions> = {}): Promise<string> {
  await using client = await connect({ endpoints, ...lazily, ...options });
  return await failureOf(client);
}

test("invalid endpoints and certificates are rejected immediately", async () => {
  const wrong: readonly [unknown, RegExp][] = [
    [undefined, /invalid endpoints: expected a URL such as "http:.*got undefined/],
    [2379, /invalid endpoints.*got 2379/],
    [{}, /endpoints: expected URLs.*got undefined/],
    [[undefined], /endpoints: expected URLs.*a list with undefined/],
    [[], /expected at least one/],
    [{ endpoints: "https://a", tls: { ca: "ca.pem" } }, /tls\.ca: expected certificates in PEM/],
    [{ endpoints: "https://a", tls: { cert: testCertificate } }, /certificate without its key/],
    [{ endpoints: "https://a", tls: { cert: testCertificate, key: "x" } }, /failed to load the TLS certificates/],
    [
      { endpoints: "https://a", tls: { ca: testCertificate, caFile: "ca.pem" } },
      /`ca` and `caFile` are mutually exclusive/,
    ],
  ];
  for (const [options, text] of wrong) {
    const error = await rejection(connect(options as ClientOptions));
    assert(error instanceof InvalidArgumentError, String(error));
    assert.match(error.message, text);
  }
});

test("the error message states why the endpoint is unreachable", async () => {
  const [port] = await freePorts(1);
  const [refused, unknown, socket] = await Promise.all([
    failing(`127.0.0.1:${port}`),
    failing("http://no-such-host.invalid:2379"),
    failing("unix:///no/such.sock"),
  ]);
  assert.match(refused, /^no member could be reached within 10 ms: http:\/\/127.0.0.1:\d+: connection refused/);
  assert.match(unknown, /no-such-host.invalid:2379: failed to resolve the host name/);
  assert.match(socket, /socket file not found/);
});

eachTarget((world) => {
  test("https to a port without TLS", async () => {
    const text = await failing(world.server.endpoint.replace("http:", "https:"));
    assert.match(text, /TLS handshake failed.*use http:\/\//);
  });
});

for (const target of targets()) {
  describe(`${target.name} with TLS and client certificates`, () => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-sdk-tls-"));
    const [certFile, keyFile] = [join(folder, "cert.pem"), join(folder, "key.pem")];
    let server: ServerUnderTest | undefined;
    let endpoint = "";
    before(async () => {
      writeFileSync(certFile, testCertificate);
      writeFileSync(keyFile, testKey);
      const [port] = await freePorts(1);
      endpoint = `https://127.0.0.1:${port}`;
      const files = ["--cert-file", certFile, "--key-file", keyFile, "--trusted-ca-file", certFile];
      const urls = ["--listen-client-urls", endpoint, "--advertise-client-urls", endpoint];
      server = await target.start({ args: [...urls, ...files, "--client-cert-auth"] });
    });
    after(async () => {
      await server?.dispose();
      rmSync(folder, { recursive: true });
    });

    test("http, an unknown authority, another name, no client certificate", async () => {
      const [plain, authority, name, certificate] = await Promise.all([
        failing(endpoint.replace("https:", "http:")),
        failing(endpoint),
        failing(endpoint, { tls: { ca: testCertificate, serverName: "elsewhere" } }),
        failing(endpoint, { tls: { ca: testCertificate } }),
      ]);
      assert.match(plain, /(did not respond with HTTP\/2|without a response).*use https:\/\//);
      assert.match(authority, /certificate is signed by an unknown authority.*tls\.ca/);
      assert.match(name, /certificate does not match the host name.*tls\.serverName/);
      assert.match(certificate, /certificate.*tls\.cert and tls\.key/);
    });

    test("certificates that are renewed on disk, or by a function, are used for the next connection", async () => {
      const renewed = { caFile: certFile, certFile: join(folder, "new.pem"), keyFile: join(folder, "new-key.pem") };
      let current: TlsOptions = { ca: testCertificate };
      const byFunction = async (): Promise<TlsOptions> => current;
      await using fromFiles = await connect({ endpoints: endpoint, tls: renewed, ...lazily });
      await using fromFunction = await connect({ endpoints: endpoint, tls: byFunction, ...lazily });
      assert.match(await failureOf(fromFiles), /tls\.certFile .*new\.pem/);
      assert.match(await failureOf(fromFunction), /tls\.cert and tls\.key/);
      writeFileSync(renewed.certFile, testCertificate);
      writeFileSync(renewed.keyFile, testKey);
      current = { ca: testCertificate, cert: testCertificate, key: testKey };
      for (const client of [fromFiles, fromFunction]) {
        await waitFor("the client is accepted", () =>
          client.kv.get("a").then(
            () => true,
            () => false,
          ),
        );
      }
    });
  });
}
