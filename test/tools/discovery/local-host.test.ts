// How a discovery server finds the address of its host, and the host of a Consul client.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { hostname, type NetworkInterfaceInfo } from "node:os";
import { test } from "node:test";
import { originOf } from "../../../tools/discovery/http/consul/origin.ts";
import type { HttpRequest } from "../../../tools/discovery/http/request.ts";
import { createLocalHost, type LocalHostOptions } from "../../../tools/discovery/local-host.ts";

function hostWith(addresses: Readonly<Record<string, string>>, options: Partial<LocalHostOptions> = {}) {
  const toInfo = (address: string) => [{ address, cidr: `${address}/16`, internal: false } as NetworkInterfaceInfo];
  return createLocalHost({
    clock: { nowMs: () => 0 },
    listenHost: "0.0.0.0",
    endpoints: ["127.0.0.1:2379"],
    memberUrls: () => Promise.reject(new Error("unavailable")),
    interfaces: () => Object.fromEntries(Object.entries(addresses).map(([name, address]) => [name, toInfo(address)])),
    ...options,
  });
}

test("an ambiguous host address is left undefined instead of guessed", async () => {
  const two = { eth0: "10.0.0.1", eth1: "10.1.0.1" };
  assert.equal(await hostWith({ docker0: "172.17.0.1", eth0: "10.0.0.1", eth1: "fd00::1" }).address(), "10.0.0.1");
  assert.equal(await hostWith({ eth0: "fe80::1", eth1: "fd00::1" }).address(), "fd00::1");
  assert.equal(await hostWith(two, { listenHost: "10.1.0.1" }).address(), "10.1.0.1");
  assert.equal(await hostWith(two, { address: "203.0.113.1" }).address(), "203.0.113.1");
  assert.equal(await hostWith(two).address(), undefined);
  assert.equal(await hostWith(two, { interfaces: () => undefined }).address(), undefined);
  assert.equal(await hostWith({}).address(), "127.0.0.1");
  assert.equal(await hostWith({}, { endpoints: ["https://10.0.0.9:2379"] }).address(), undefined);
  // Loopback stands for the interface that leads to the cluster, because every machine has that route.
  assert.equal(await hostWith({ ...two, eth2: "127.0.0.1" }).address(), "127.0.0.1");
});

test("a host is 127.0.0.1 while no other host can read the registry", async (t) => {
  // ::1 stands for the host's network interface, because every machine can connect to it or fails at once.
  const listen = async (host: string): Promise<string> => {
    const server = createServer((socket) => socket.destroy()).listen(0, host);
    t.after(() => void server.close());
    await once(server, "listening");
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const url = await listen("127.0.0.1");
  let [nowMs, members]: [number, readonly string[] | undefined] = [0, undefined];
  const memberUrls = async () => members ?? assert.fail("unavailable");
  const options = { listenHost: "127.0.0.1", endpoints: [url], memberUrls, clock: { nowMs: () => nowMs } };
  const laptop = hostWith({ eth0: "::1" }, options);
  const addressWith = (urls: typeof members) => {
    [nowMs, members] = [nowMs + 60_000, urls];
    return laptop.address();
  };
  assert.equal(await addressWith(undefined), undefined);
  assert.equal(await addressWith([url]), "127.0.0.1");
  assert.equal(await hostWith({ eth0: "::1" }, { ...options, dnsHost: "0.0.0.0" }).address(), "::1");
  // Here the member accepts connections on the interface, although it advertises only localhost.
  assert.equal(await hostWith({ eth0: "::ffff:127.0.0.1" }, options).address(), "::ffff:127.0.0.1");
  assert.equal(await addressWith(undefined), "127.0.0.1");
  assert.equal(await addressWith([url, "http://10.0.0.2:2380"]), "::1");
});

test("a container's IDs and checks belong to its host, and a remote caller cannot check localhost", async () => {
  const host = hostWith({ docker0: "172.17.0.1", eth0: "10.0.0.1" });
  const from = (remoteAddress: string) =>
    originOf({ remoteAddress, localAddress: "10.0.0.1:8500" } as HttpRequest, host, "address");
  const [local, own, container, remote] = [
    await from("::1"),
    await from("10.0.0.1"),
    await from("172.17.0.2"),
    await from("10.0.0.2"),
  ];
  assert.deepEqual(
    [local, own, container, remote].map(({ scope }) => scope),
    ["10.0.0.1", "10.0.0.1", "172.17.0.2@10.0.0.1", "10.0.0.2"],
  );
  assert.deepEqual(
    [local, own, container, remote].map(({ place }) => place({ tcp: "172.17.0.2:80" }, "10.0.0.1").runOn),
    ["10.0.0.1", "10.0.0.1", "10.0.0.1", undefined],
  );
  assert.deepEqual(
    [own.place({ tcp: "localhost:80" }, "10.0.0.1").runOn, own.place({ tcp: "10.0.0.1:80" }, "10.0.0.1").runOn],
    ["10.0.0.1", undefined],
  );
  assert.equal(local.place({ tcp: `${hostname()}:80` }, "10.0.0.1").runOn, "10.0.0.1");
  for (const { place } of [container, remote])
    assert.throws(() => place({ tcp: "localhost:80" }, "10.0.0.1"), /not the caller's/);
});
