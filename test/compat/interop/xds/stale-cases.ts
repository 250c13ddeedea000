// Two discovery servers lose the cluster, one after the other, while the cluster stays healthy.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { sleep } from "../../../support/wait.ts";
import type { XdsClient } from "./clients.ts";
import { type Case, type Discovery, type Fixture, freePort } from "./fixture.ts";
import { Traffic } from "./traffic.ts";

interface Server {
  readonly discovery: Discovery;
  /** Its only connection to the cluster. */
  readonly link: TcpProxy;
}

/** How clients reach the servers. They can reach only the first until `addSecond` is called. */
interface Topology {
  startClient(): Promise<XdsClient>;
  addSecond(): unknown;
}

async function startServer(fixture: Fixture): Promise<Server> {
  const link = await TcpProxy.start(fixture.members[0]!.endpoint);
  fixture.defer(() => link.close());
  const discovery = await fixture.startDiscovery([], [link.endpoint]);
  await discovery.untilReady(true);
  return { discovery, link };
}

/** Polls gently, because the wait takes many seconds. Returns how many. No call may fail. */
async function secondsUntil(client: XdsClient, service: string, backend: string): Promise<string> {
  const startMs = performance.now();
  for (;;) {
    const { outcome, error } = await client.call(service);
    const elapsedMs = performance.now() - startMs;
    assert.equal(error, undefined);
    if (outcome === backend) return (elapsedMs / 1000).toFixed(1);
    assert.ok(elapsedMs < 90_000, `the client never called ${backend}`);
    await sleep(50);
  }
}

const cutOff =
  (service: string, topologyOf: (fixture: Fixture, xdsPorts: readonly number[]) => Promise<Topology>): Case =>
  async (fixture) => {
    const [first, second] = [await startServer(fixture), await startServer(fixture)];
    const topology = await topologyOf(fixture, [first.discovery.xdsPort, second.discovery.xdsPort]);
    await fixture.add(service, "a");
    const client = await topology.startClient();
    await new Traffic(client, service).reaches("a");
    await topology.addSecond();

    first.link.blackhole();
    await fixture.add(service, "b");
    const moved = await secondsUntil(client, service, "b");
    await first.discovery.untilReady(false);

    second.link.blackhole();
    await second.discovery.untilReady(false);
    const late = await new Traffic(await topology.startClient(), service).send(16);
    assert.equal(late.failed, 0, `a client that started while both servers were stale: ${late}`);
    const kept = await new Traffic(client, service).send(128);
    assert.equal(kept.outcomes, "a,b", "the client went back to the older list");

    await fixture.add(service, "c");
    first.link.heal();
    return `moved after ${moved} s, and back after ${await secondsUntil(client, service, "c")} s`;
  };

/**
 * The balancer has no health checks, like a Kubernetes Service that publishes addresses that are not ready. It connects from
 * a separate address for each client. Otherwise a new client could get the rejection that was meant for an evicted one,
 * which docs/guide/xds.md describes.
 */
export const cutOffBehindBalancer = cutOff("balanced", async (fixture, xdsPorts) => {
  let serverCount = 1;
  let connectionCount = 0;
  let clientCount = 0;
  const startClient = async (): Promise<XdsClient> => {
    const localAddress = `127.0.0.${++clientCount}`;
    const balancer = createServer((socket) => {
      const upstream = connect({ host: "127.0.0.1", port: xdsPorts[connectionCount++ % serverCount]!, localAddress });
      pipeline(socket, upstream, socket, () => undefined);
    });
    await once(balancer.listen(0, "127.0.0.1"), "listening");
    fixture.defer(() => balancer.close());
    return fixture.startClient([], (balancer.address() as AddressInfo).port);
  };
  return { startClient, addSecond: () => (serverCount = 2) };
});

export const cutOffWithTwoAddresses = cutOff("listed", async (fixture, xdsPorts) => {
  const hosts = ["127.0.0.1", "127.0.0.2"];
  const port = await freePort();
  const listen = async (index: number): Promise<void> => {
    const proxy = await TcpProxy.start(xdsPorts[index]!, { host: hosts[index]!, port });
    fixture.defer(() => proxy.close());
  };
  await listen(0);
  for (const address of hosts) await fixture.register("xds", port, { address });
  const uris = {
    list: `ipv4:${hosts.map((host) => `${host}:${port}`)}`,
    dnsServer: `dns://127.0.0.1:${fixture.discovery.dnsPort}/xds.service.quorate.:${port}`,
    hostsFile: `xds.test:${port}`,
  };
  const edit = (file: string): void => {
    const bootstrap = JSON.parse(readFileSync(file, "utf8"));
    if (fixture.protocol === "grpc") {
      bootstrap.xds_servers[0].server_uri = uris[fixture.implementation.resolvesWith ?? "list"];
      writeFileSync(`${file}.hosts`, hosts.map((host) => `${host} xds.test\n`).join(""));
    } else {
      bootstrap.static_resources.clusters[0].load_assignment.endpoints[0].lb_endpoints = hosts.map((address) => ({
        endpoint: { address: { socket_address: { address, port_value: port } } },
      }));
    }
    writeFileSync(file, JSON.stringify(bootstrap));
  };
  return { startClient: () => fixture.startClient([], port, edit), addSecond: () => listen(1) };
});
