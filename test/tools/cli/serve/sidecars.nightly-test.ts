// The console and discovery sidecars start and stop with their member.

import assert from "node:assert/strict";
import dns, { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { connect, createServer, isIP, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { test } from "node:test";
import { preferFamilyOf } from "../../../../lib/net/system-dual-stack.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { exchangeLines } from "../../../../server/peers/dial.ts";
import { listenOptionsOf, parseListenUrl, peerOf, portOf } from "../../../../server/transport/listen-url.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import type { SessionState } from "../../../../tools/console/shared/session.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launchNode } from "../../../support/process.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";

test("requested sidecars start with the member and exit when it is killed", async () => {
  const [consolePort, dnsPort, httpPort] = (await freePorts(3)) as [number, number, number];
  const quorate = quorateTarget();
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

const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => address === "::1"));

test("every listener on 0.0.0.0 accepts IPv4 and IPv6", { skip: !hasIpv6 && "requires IPv6" }, async (t) => {
  const ports = await freePorts(8);
  const [client, peer, metrics, web, dns, http, xds, gateway] = ports.map((port) => `0.0.0.0:${port}`);
  await using _member = launchNode([
    ...[quorateProgram, `--data-dir=${tempDir(t)}`, "--console", `--console-addr=${web}`, "--console-plaintext"],
    ...[`--listen-client-urls=http://${client}`, `--advertise-client-urls=http://localhost:${ports[0]}`],
    ...[`--listen-peer-urls=http://${peer}`, `--listen-metrics-urls=http://${metrics}`],
    ...[`--registry-dns-addr=${dns}`, `--registry-http-addr=${http}`, `--registry-xds-addr=${xds}`],
  ]);
  const flags = [`--listen-addr=${gateway}`, `--endpoints=127.0.0.1:${ports[0]}`];
  await using _gateway = launchNode([quorateProgram, "gateway", "start", ...flags]);
  const connects = (host: string, port: number): Promise<boolean> => {
    const socket = connect(port, host);
    return once(socket, "connect")
      .then(
        () => true,
        () => false,
      )
      .finally(() => socket.destroy());
  };
  for (const port of ports) await waitFor(`port ${port} is open`, () => connects("127.0.0.1", port));
  for (const port of ports) assert(await connects("::1", port), `listener ${ports.indexOf(port)} rejects IPv6`);
  for (const host of ["127.0.0.1", "[::1]"]) {
    const resolver = new Resolver({ timeout: 500, tries: 1 });
    resolver.setServers([`${host}:${ports[4]}`]);
    await waitFor(`DNS responds at ${host}`, () => resolver.resolveSoa("quorate").then(Boolean, () => false));
  }
});

test("a member sends no IPv6 address as a TLS server name", { skip: !hasIpv6 && "requires IPv6" }, async (t) => {
  let clientHello = "";
  const server = createServer((socket) =>
    socket.once("data", (bytes) => {
      clientHello = bytes.toString("latin1");
      socket.destroy();
    }),
  );
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  // Node.js 26 throws instead of sending one.
  const options = { clock: systemClock, timeoutMs: 60_000, tls: async () => ({}) };
  await assert.rejects(exchangeLines(`https://[::ffff:7f00:1]:${portOf(server)}`, "\n", options));
  assert(clientHello !== "" && !clientHello.includes("::ffff:7f00:1"));
});

test("a member reaches a peer that listens on only one family of its name", {
  skip: !hasIpv6 && "requires IPv6",
}, async (t) => {
  const lookup = t.mock.method(dns, "lookup", async (name: string) =>
    (isIP(name) ? [name] : ["::1", "127.0.0.1"]).map((address) => ({ address, family: isIP(address) })),
  );
  syncBuiltinESMExports();
  t.after(() => {
    lookup.mock.restore();
    syncBuiltinESMExports();
  });
  const [port] = await freePorts(1);
  const options = { clock: systemClock, timeoutMs: 60_000, tls: async () => preferFamilyOf(["10.0.0.1"]) };
  const dial = () => exchangeLines(`https://m1.test:${port}`, "\n", options);
  await assert.rejects(dial(), /ECONNREFUSED 127\.0\.0\.1:\d+; connect ECONNREFUSED ::1/);

  const accepted = t.mock.fn((socket: Socket) => socket.destroy());
  const server = createServer(accepted);
  t.after(() => server.close());
  await once(server.listen(port, "::1"), "listening");
  await assert.rejects(dial());
  assert.equal(accepted.mock.callCount(), 1);
});

test("an IPv4 client of a listener for both families has its IPv4 address", async (t) => {
  const server = createServer().listen(await listenOptionsOf(parseListenUrl("http://:0"), false));
  t.after(() => server.close());
  await once(server, "listening");
  const client = connect(portOf(server)!, "127.0.0.1");
  const [[socket]] = await Promise.all([once(server, "connection"), once(client, "connect")]);
  t.after(() => client.destroy());
  assert.equal(peerOf(socket), `127.0.0.1:${client.localPort}`);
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
  assert.deepEqual(resolved.config.sidecars[0]!.flags, ["--xds-addr=127.0.0.1:8502"]);
});

test("a sidecar has one listener for each address that it serves", async () => {
  const addresses = ["dns", "http", "xds"].map((name, index) => `--registry-${name}-addr=127.0.0.1:${8600 + index}`);
  for (const count of [0, 1, 2, 3]) {
    const resolved = await resolveConfig(
      ["--console", "--registry-check-allow=none", ...addresses.slice(0, count)],
      {},
    );
    assert(resolved.kind === "config");
    assert.deepEqual(
      resolved.config.sidecars.map(({ listenerCount }) => listenerCount),
      [1, count],
    );
  }
});

test("the URLs of the registry servers are validated and passed to the sidecar", async () => {
  const [dns, urls] = ["--registry-dns-addr=127.0.0.1:8600", "--registry-server-urls=http://a:8500,https://[::1]"];
  for (const flags of [[urls], [dns, "--registry-server-urls=a:8500"]]) {
    assert.equal((await resolveConfig(flags, {})).kind, "problems");
  }
  const resolved = await resolveConfig([dns, urls], {});
  assert(resolved.kind === "config");
  assert(resolved.config.sidecars[0]!.flags.includes(urls.replace("registry-", "")));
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
