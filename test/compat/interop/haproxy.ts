// HAProxy fills a backend from SRV records. It queries over UDP only, and accepts truncated responses.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { startBackground } from "./background-program.ts";
import { endpointsOf, startDiscoveryProcess, tryGet, waitWhileRunning } from "./discovery-process.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const weights = [0.1, 1, 2];
const instanceCount = 60;

/** HAProxy's usable servers, as sorted `address=weight` strings. */
type Servers = readonly string[];

interface Haproxy {
  waitForServers(what: string, condition: (servers: Servers) => boolean): Promise<void>;
  /** Fails if the servers change during the next 50 DNS queries. */
  assertStable(): Promise<void>;
}

const configOf = (dnsPort: number, statsPort: number): string => `
defaults
  mode http
  timeout client 10s
  timeout server 10s
  timeout connect 10s
resolvers registry
  nameserver discovery 127.0.0.1:${dnsPort}
  accepted_payload_size 8192
  timeout resolve 100ms
frontend stats
  bind 127.0.0.1:${statsPort}
  stats uri /stats
  stats show-legends
backend web
  server-template web 100 _web._tcp.service.quorate resolvers registry resolve-prefer ipv4 init-addr none
`;

export async function tryHaproxy(members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  await using client = await connect(endpointsOf(members));
  const { persistent } = new Registry(client);
  const expected: string[] = [];
  for (let index = 0; index < instanceCount; index++) {
    const [address, weight] = [`10.0.0.${index + 1}:80`, weights[index % weights.length]!];
    await persistent.add({ service: "web", address, weight });
    expected.push(`${address}=${weight * 10}`);
  }
  expected.sort();
  return [
    await outcomeOf("default limit: a stable subset", () =>
      withHaproxy(members, [], async (haproxy) => {
        await haproxy.waitForServers("it has 28 servers", (servers) => servers.length === 28);
        await haproxy.assertStable();
      }),
    ),
    await outcomeOf("8,192 bytes: 60 servers, weights 1/10/20", () =>
      withHaproxy(members, ["--max-udp-payload-bytes=8192"], async (haproxy) => {
        await haproxy.waitForServers("it has all servers", (servers) => String(servers) === String(expected));
        await haproxy.assertStable();
        await persistent.remove({ service: "web", id: "10.0.0.2:80" });
        await haproxy.waitForServers("one is removed", (servers) => servers.length === instanceCount - 1);
      }),
    ),
  ];
}

async function withHaproxy(
  members: readonly ServerUnderTest[],
  flags: readonly string[],
  body: (haproxy: Haproxy) => Promise<void>,
): Promise<void> {
  await using discovery = await startDiscoveryProcess(members, flags);
  const [statsPort] = (await freePorts(1)) as [number];
  using directory = scopedTempDir();
  const configFile = join(directory.path, "haproxy.cfg");
  writeFileSync(configFile, configOf(discovery.dnsPort, statsPort));
  await using program = startBackground({ program: "haproxy", args: ["-db", "-n", "100", "-f", configFile] });
  const servers = async (): Promise<Servers> => {
    const csv = (await tryGet(`http://127.0.0.1:${statsPort}/stats;csv`)) ?? "";
    const [header = [], ...rows] = csv.split("\n").map((line) => line.split(","));
    const [address, weight, status] = ["addr", "weight", "status"].map((name) => header.indexOf(name));
    const usable = rows.filter((row) => row[0] === "web" && row[status!] === "no check");
    return usable.map((row) => `${row[address!]}=${row[weight!]}`).sort();
  };
  const queries = async (): Promise<number> =>
    Number(/dns_queries_total\{transport="udp"\} (\d+)/.exec((await tryGet(`${discovery.url}/metrics`))!)![1]);
  await body({
    waitForServers: (what, condition) => waitWhileRunning(program, what, async () => condition(await servers())),
    async assertStable() {
      const [before, first] = [await servers(), await queries()];
      await waitWhileRunning(program, "it has sent 50 queries", async () => {
        assert.deepEqual(await servers(), before);
        return (await queries()) >= first + 50;
      });
    },
  });
}
