// Load balancers such as HAProxy query SRV records over UDP only, and use integer weights.
import assert from "node:assert/strict";
import type { DecodedPacket } from "dns-packet";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect, op } from "../../../sdk/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { ask, startDns } from "./dns-support.ts";
import { goValue, startDiscovery } from "./http-support.ts";

const name = "_web._tcp.service.quorate";

async function putInstances(client: Client, count: number): Promise<void> {
  const puts = Array.from({ length: count }, (_, index) =>
    op.put(`services/web/${index}`, goValue(`10.0.0.${index + 1}:80`)),
  );
  await client
    .txn()
    .then(...puts)
    .commit();
}

const srvOf = ({ answers = [] }: DecodedPacket) => answers.flatMap((one) => (one.type === "SRV" ? [one.data] : []));

/** Returns the number of different sets of records in ten responses. */
async function countVariants(port: number, udpBytesMax: number): Promise<number> {
  const variants = new Set<string>();
  for (let turn = 0; turn < 10; turn++) {
    const { answers = [], additionals = [] } = await ask(port, name, "SRV", { udpBytesMax });
    variants.add(String([...answers, ...additionals].map((record) => JSON.stringify(record)).sort()));
  }
  return variants.size;
}

testEachStore("the UDP payload limit is configurable, and a smaller client limit still applies", async (store) => {
  await using client = await connect(store.endpoint);
  await putInstances(client, 60);
  await using dns = await startDns(client, { maxUdpPayloadBytes: 8192 });
  await dns.view.ready;
  const response = await ask(dns.port, name, "SRV", { udpBytesMax: 8192 });
  assert.deepEqual([response.flag_tc, srvOf(response).length], [false, 60]);
  assert.equal(response.additionals!.find((record) => record.type === "OPT")?.udpPayloadSize, 8192);
  assert((await ask(dns.port, name, "SRV", { udpBytesMax: 1400 })).length <= 1400);
  assert((await ask(dns.port, name, "SRV")).length <= 512);
  assert.equal(await countVariants(dns.port, 3000), 1, "only some additional records fit");
});

testEachStore("a truncated SRV response always has the same records, and the remedy is logged once", async (store) => {
  await using client = await connect(store.endpoint);
  await putInstances(client, 60);
  const logged: string[] = [];
  const logger = { log: (_: string, message: string) => void logged.push(message), child: () => logger };
  await using dns = await startDns(client, { logger });
  await dns.view.ready;
  assert.equal(await countVariants(dns.port, 1232), 1);
  assert.equal(logged.length, 0, "the client's own limit applied");
  const { flag_tc, length } = await ask(dns.port, name, "SRV", { udpBytesMax: 8192 });
  assert(flag_tc && length <= 1232);
  assert.equal(await countVariants(dns.port, 8192), 1);
  assert.equal(logged.filter((message) => message.includes("--max-udp-payload-bytes")).length, 1);
});

testEachStore("DNS and the Consul API keep the ratios of weights", async (store) => {
  await using client = await connect(store.endpoint);
  const cases = [
    { weights: [0.1, 1, 2], haproxy: [1, 10, 20], consul: [1, 10, 20] },
    { weights: [99, 1, 0], haproxy: [99, 1, 0], consul: [99, 1, 0] },
    { weights: [1000, 2000, 0.001], haproxy: [128, 256, 1], consul: [32_768, 65_535, 1] },
    { weights: [1 / 3, 2 / 3], haproxy: [128, 256], consul: [32_768, 65_535] },
  ];
  const registry = new Registry(client);
  for (const [index, { weights }] of cases.entries()) {
    for (const [at, weight] of weights.entries()) {
      await registry.register({ service: `s${index}`, id: `${at}`, address: `10.0.0.1:${at + 1}`, weight });
    }
  }
  await using dns = await startDns(client);
  await using http = await startDiscovery(client);
  await dns.view.ready;
  for (const [index, { haproxy, consul }] of cases.entries()) {
    const records = srvOf(await ask(dns.port, `s${index}.service.quorate`, "SRV")).sort((a, b) => a.port - b.port);
    // HAProxy divides SRV weights by 256 and rounds up.
    assert.deepEqual(
      records.map(({ weight = 0 }) => Math.ceil(weight / 256)),
      haproxy,
    );
    const entries: { Service: { Weights: { Passing: number } } }[] = (await http.get(`/v1/health/service/s${index}`))
      .json;
    assert.deepEqual(
      entries.map(({ Service }) => Service.Weights.Passing),
      consul,
    );
  }
});
