// Validates the settings of the image and the Compose file. chart.nightly-test.ts runs the chart.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import type { MemberConfig } from "../../../server/config.ts";
import type { Environment } from "../../../tools/cli/client/flag-values.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { formatProblems } from "../../../tools/cli/serve/setting.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { tempDir } from "../../support/temp-dir.ts";

const dir = join(repositoryRoot, "server", "deploy");
const textOf = (name: string): string => readFileSync(join(dir, name), "utf8");

async function memberOf(args: readonly string[], environment: Environment = {}): Promise<MemberConfig> {
  const resolved = await resolveConfig(args, environment);
  assert(resolved.kind === "config", resolved.kind === "problems" ? formatProblems(resolved.problems) : resolved.kind);
  assert.deepEqual(resolved.config.warnings, []);
  return resolved.config.member;
}

function expectOneCluster(members: readonly MemberConfig[], size: number): void {
  assert.equal(members.length, size);
  assert.equal(new Set(members.map(({ name }) => name)).size, size);
  for (const { initialCluster, initialClusterToken } of members) {
    assert.deepEqual(
      [initialCluster, initialClusterToken],
      [members[0]!.initialCluster, members[0]!.initialClusterToken],
    );
    assert.equal(initialCluster.length, size);
  }
}

/** The variables that the image sets. */
function imageEnvironment(): Environment {
  const [, block = ""] = /^ENV ((?:.*\\\n)*.*)$/m.exec(textOf("Dockerfile")) ?? [];
  return Object.fromEntries([...block.matchAll(/(QUORATE_\w+)=(\S+)/g)].map(([, name, value]) => [name, value]));
}

test("the image starts a single member by default, and the compose file forms a secure cluster of three", async () => {
  const image = imageEnvironment();
  assert.equal((await memberOf([], image)).dataDir, "/var/lib/quorate");
  const { services } = parse(textOf("compose.yaml"), { merge: true }) as {
    readonly services: { readonly [name: string]: { readonly environment: Environment } };
  };
  const members = await Promise.all(
    ["m1", "m2", "m3"].map((name) => memberOf([], { ...image, ...services[name]!.environment })),
  );
  expectOneCluster(members, 3);
  for (const { pki, listenClientUrls, listenPeerUrls, backup } of members) {
    assert(pki?.sharedCaDir !== undefined && backup !== undefined);
    assert.deepEqual([...listenClientUrls, ...listenPeerUrls], ["https://0.0.0.0:2379", "https://0.0.0.0:2380"]);
  }
});

test("a config file and ETCD_ variables override the image's defaults", async (t) => {
  const url = "https://10.0.0.1:2379";
  const tls = { "cert-file": "c.pem", "key-file": "k.pem", "trusted-ca-file": "ca.pem", "client-cert-auth": "true" };
  const others = { "data-dir": "/data", "listen-client-urls": url, "advertise-client-urls": url };
  const file = join(tempDir(t), "etcd.yml");
  writeFileSync(file, JSON.stringify({ ...others, "client-transport-security": tls }));
  const variables = Object.entries({ ...others, ...tls }).map(([name, value]) => [
    `ETCD_${name.toUpperCase().replaceAll("-", "_")}`,
    value,
  ]);
  for (const own of [{ ETCD_CONFIG_FILE: file }, Object.fromEntries(variables)]) {
    const { dataDir, listenClientUrls, advertiseClientUrls } = await memberOf([], { ...imageEnvironment(), ...own });
    assert.deepEqual([dataDir, listenClientUrls, advertiseClientUrls], ["/data", [url], [url]]);
  }
});

test("the image does not serve plaintext on all interfaces for a side that has TLS settings", async () => {
  for (const [prefix, expected] of [
    ["", ["http://localhost:2379", "http://0.0.0.0:2380"]],
    ["peer-", ["http://0.0.0.0:2379", "http://localhost:2380"]],
  ] as const) {
    const args = [`--${prefix}cert-file=c.pem`, `--${prefix}key-file=k.pem`, `--${prefix}trusted-ca-file=ca.pem`];
    const resolved = await resolveConfig(args, imageEnvironment());
    assert(resolved.kind === "config");
    const { member, warnings } = resolved.config;
    assert.deepEqual([...member.listenClientUrls, ...member.listenPeerUrls], expected);
    assert.match(warnings.join("\n"), /LISTEN_\w+_URLS=\S+ is ignored, because TLS is configured/);
  }
});
