// Settings that are valid but have no effect are logged as warnings.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Environment } from "../../../../tools/cli/client/flag-values.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";

async function warningsOf(line: string, environment: Environment = {}): Promise<string> {
  const resolved = await resolveConfig(line.split(" ").filter(Boolean), environment);
  assert(resolved.kind === "config", JSON.stringify(resolved));
  return resolved.config.warnings.join("\n");
}

test("an overridden setting produces a warning that omits the values", async () => {
  assert.equal(
    await warningsOf("", { QUORATE_CLIENT_CERT_AUTH: "false", ETCD_CLIENT_CERT_AUTH: "true" }),
    "ETCD_CLIENT_CERT_AUTH is ignored: QUORATE_CLIENT_CERT_AUTH overrides it with a different value",
  );
  assert.match(await warningsOf("--name=a", { ETCD_NAME: "b" }), /^ETCD_NAME is ignored: --name overrides/);
  const harmless = { ETCD_NAME: "a", QUORATE_DEFAULT_NAME: "b", ETCD_PRE_VOTE: "1" };
  assert.equal(await warningsOf("--name=c --name=a --pre-vote", harmless), "");
});

const listen = (urls: string): string => `--listen-client-urls=${urls} --advertise-client-urls=${urls}`;
const certificate = "--cert-file=c --key-file=k";
const secure = `${certificate} ${listen("https://127.0.0.1:1")}`;
const securePeers = "--listen-peer-urls=https://127.0.0.1:2";

for (const [title, line, expected] of [
  ["mutual TLS", `${secure} --trusted-ca-file=ca --client-crl-file=crl --listen-metrics-urls=http://127.0.0.1:3`, /^$/],
  ["disabled flags", "--client-cert-auth=false --peer-auto-tls=false", /^$/],
  ["a certificate without a TLS URL", certificate, /^--cert-file: unused, .* plaintext on http:\/\/localhost:2379/],
  ["a peer CA without TLS", "--peer-trusted-ca-file=ca", /^--peer-trusted-ca-file: unused/],
  [
    "a plaintext URL beside mutual TLS",
    `${certificate} --client-cert-auth ${listen("https://127.0.0.1:1,http://127.0.0.1:1")}`,
    /^--client-cert-auth: not enforced on http:\/\/127.0.0.1:1,/,
  ],
  ["a CRL without client certificates", `${secure} --client-crl-file=crl`, /^--client-crl-file: not enforced/],
  ["auto TLS beside a certificate", `${secure} --auto-tls`, /^--auto-tls: ignored/],
  [
    "a CA with peer auto TLS",
    `${securePeers} --peer-auto-tls --peer-trusted-ca-file=ca`,
    /^--peer-trusted-ca-file: ignored/,
  ],
  [
    "a peer client certificate without its key",
    `${securePeers} --peer-cert-file=c --peer-key-file=k --peer-client-cert-file=c`,
    /^--peer-client-cert-file: unused/,
  ],
] as const) {
  test(`TLS warnings: ${title}`, async () => assert.match(await warningsOf(line), expected));
}
