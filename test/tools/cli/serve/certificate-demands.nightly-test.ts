// A demand for certificates either reaches a TLS listener, or stops the start.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Returns every way to pick one entry of each list. */
const combinations = (lists: readonly (readonly string[])[]): string[] =>
  lists.reduce<string[]>((lines, list) => lines.flatMap((line) => list.map((each) => `${line} ${each}`)), [""]);

for (const side of ["client", "peer"] as const) {
  test(`the start fails exactly if no listener would enforce a demand for ${side} certificates`, async () => {
    const prefix = side === "peer" ? "--peer-" : "--";
    const listen = (...schemes: string[]): string =>
      `--listen-${side}-urls=${schemes.map((scheme) => `${scheme}://127.0.0.1:1`)} --advertise-client-urls=http://a:1`;
    const lines = combinations([
      [listen("http"), listen("unix"), listen("https"), listen("unixs"), listen("http", "https")],
      [`${prefix}cert-file=c ${prefix}key-file=k`, `${prefix}auto-tls`],
      ["", `${prefix}trusted-ca-file=ca`],
      ["", `${prefix}client-cert-auth`, `${prefix}client-cert-auth=false`],
      ["", `--${side}-cert-allowed-hostname=a`, `--${side}-cert-allowed-cn=a`],
    ]);
    for (const line of lines) {
      const isDemanded = /cert-auth( |$)|allowed/.test(line);
      const isVerified = /s:\/\//.test(line) && /cert-auth( |$)|trusted/.test(line) && !line.includes("peer-auto-tls");
      const resolved = await resolveConfig(line.split(" ").filter(Boolean), {});
      assert.equal(resolved.kind, isDemanded && !isVerified ? "problems" : "config", line);
      if (resolved.kind === "problems") assert.match(resolved.problems[0]!.found, /^not enforced, because/, line);
    }
  });
}

test("a demand from a variable stops a member that has no certificate at all", async () => {
  const resolved = await resolveConfig([], { ETCD_CLIENT_CERT_AUTH: "true" });
  assert(resolved.kind === "problems");
  assert.equal(resolved.problems[0]!.suggestion, "https:// in --listen-client-urls, or removing ETCD_CLIENT_CERT_AUTH");
});

test("the common names that etcd's configuration file allows for clients reach the listener", async (t) => {
  const [file, url] = [join(tempDir(t), "etcd.yml"), "https://127.0.0.1:1"];
  const security = { "cert-file": "c", "key-file": "k", "trusted-ca-file": "ca", "allowed-cn": ["shop"] };
  const urls = { "listen-client-urls": url, "advertise-client-urls": url };
  writeFileSync(file, JSON.stringify({ ...urls, "client-transport-security": security }));
  const resolved = await resolveConfig([`--config-file=${file}`], {});
  assert(resolved.kind === "config");
  const { clientTls } = resolved.config.member;
  assert(clientTls !== undefined && "certFile" in clientTls);
  assert.deepEqual(clientTls.allowedCommonNames, ["shop"]);
});
