// The console and discovery sidecars start and stop with their member.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { resolveConfig } from "../../../server/cli/serve/resolve-config.ts";
import type { SessionState } from "../../../server/tools/console/shared/session.ts";
import { freePorts } from "../../support/free-ports.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";

test("requested sidecars start with the member and exit when it is killed", async () => {
  const [consolePort, dnsPort, httpPort] = (await freePorts(3)) as [number, number, number];
  const quorate = targets().find(({ name }) => name === "quorate")!;
  const server = await quorate.start({
    // An etcdctl user's shell may have this set.
    env: {
      ETCDCTL_USER: "root:secret",
      QUORATECTL_ENCRYPTION_KEYS: "key",
      ETCD_ROOT_PASSWORD: "pw",
      AWS_SECRET_ACCESS_KEY: "s3",
    },
    args: [
      "--console",
      "--console-write",
      `--console-addr=127.0.0.1:${consolePort}`,
      `--registry-dns-addr=127.0.0.1:${dnsPort}`,
      `--registry-http-addr=127.0.0.1:${httpPort}`,
      "--registry-domain=shop.example",
    ],
  });
  const resolver = new Resolver({ timeout: 500, tries: 1 });
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  const isConsoleUp = async (): Promise<boolean> => {
    const headers = { "quorate-console": "page" };
    const response = await fetch(`http://127.0.0.1:${consolePort}/ui/api/session`, { headers }).catch(() => undefined);
    // The connection may close mid-response.
    const state = (await response?.json().catch(() => undefined)) as SessionState | undefined;
    return response?.status === 200 && state?.canWrite === true;
  };
  const isDnsUp = async (): Promise<boolean> => {
    const soa = await resolver.resolveSoa("shop.example").catch(() => undefined);
    return soa?.nsname === "ns.shop.example";
  };
  const isConsulUp = async (): Promise<boolean> =>
    (await fetch(`http://127.0.0.1:${httpPort}/v1/catalog/services`).catch(() => undefined))?.status === 200;
  try {
    await waitFor("the console responds", isConsoleUp);
    await waitFor("the DNS server responds", isDnsUp);
    await waitFor("the Consul API responds", isConsulUp);
    const sidecars = readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, "utf8").trim().split(" ");
    const credentials = sidecars.map((pid) =>
      readFileSync(`/proc/${pid}/environ`, "utf8").match(/ETCDCTL_USER|ENCRYPTION_KEYS|ROOT_PASSWORD|AWS_SECRET/g),
    );
    assert.deepEqual(credentials, [null, ["ETCDCTL_USER"]], "only the discovery server logs in");
    await server.kill("SIGKILL");
    for (const isThere of [isConsoleUp, isDnsUp, isConsulUp]) {
      await waitFor("the sidecars have stopped", async () => !(await isThere()));
    }
  } finally {
    await server.dispose();
  }
});

test("Consul registration requires an HTTP address and a valid allow list", async () => {
  for (const flags of [[], ["--registry-check-allow=10.0.0.0/8"]]) {
    const resolved = await resolveConfig(["--registry-consul-register", ...flags], {});
    assert(resolved.kind === "problems");
    assert.deepEqual(resolved.problems.map(({ suggestion }) => suggestion).sort(), [
      "--registry-check-allow=10.0.0.0/8:8080",
      "--registry-http-addr=127.0.0.1:8500",
    ]);
  }
});

test("a DNS flag requires a DNS address, and the registry sidecar gets no flag that it would reject", async () => {
  const xds = "--registry-xds-addr=127.0.0.1:8502";
  for (const flag of ["--registry-domain=shop", "--registry-max-udp-payload-bytes=8192"]) {
    const rejected = await resolveConfig([xds, flag], {});
    assert(rejected.kind === "problems");
    assert.deepEqual(
      rejected.problems.map(({ found }) => found),
      ["set, but DNS is not served"],
    );
    const accepted = await resolveConfig(["--registry-dns-addr=127.0.0.1:8600", flag], {});
    assert(accepted.kind === "config");
    assert(accepted.config.sidecars[0]!.flags.includes(flag.replace("registry-", "")));
  }
  const resolved = await resolveConfig([xds, "--cors=http://a.example", "--host-whitelist=a.example"], {});
  assert(resolved.kind === "config");
  assert.deepEqual(resolved.config.sidecars[0]!.flags, ["--dns-addr=", "--http-addr=", "--xds-addr=127.0.0.1:8502"]);
});

test("an invalid sidecar address or domain prevents startup", async () => {
  const resolved = await resolveConfig(
    ["--registry-dns-addr=8600", "--registry-http-addr=http://127.0.0.1:8500", "--registry-domain=a..b"],
    {},
  );
  assert(resolved.kind === "problems");
  assert.deepEqual(
    resolved.problems.map(({ suggestion }) => suggestion),
    ["--registry-dns-addr=127.0.0.1:8600", "--registry-http-addr=127.0.0.1:8500", "--registry-domain=quorate"],
  );
});
