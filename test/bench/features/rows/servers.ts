// The JSON gateway against etcd's, DNS and the Consul API against Consul's, and the console's API.
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { decode, encode } from "dns-packet";
import { waitFor } from "../../../support/wait.ts";
import { timeOnce, times } from "../../lib/repeat.ts";
import {
  type Bench,
  type Measure,
  type Prepare,
  type Row,
  row,
  timeOf,
  uniqueName,
  withConsul,
  withEtcd,
} from "../bench.ts";
import {
  consoleOf,
  deadLettersOf,
  keysOf,
  locksOf,
  registryOf,
  releaseOf,
  request,
  serviceOf,
  servicesOf,
  value,
} from "../fixtures.ts";

const post = async ({ access }: Bench, path: string, body: object) =>
  JSON.parse(await request(`${access.endpoint}/v3/${path}`, { method: "POST", body: JSON.stringify(body) }));

async function gatewayRange(bench: Bench, size: number): Promise<number> {
  const prefix = await keysOf(bench, size);
  const range = { key: btoa(prefix), range_end: btoa(`${prefix}z`) };
  return timeOf(async () => assert.equal((await post(bench, "kv/range", range)).kvs.length, size));
}

const gatewayPuts: Measure = (bench, size) =>
  timeOf(() => times(size, (index) => post(bench, "kv/put", { key: btoa(`put/${index}`), value: btoa(value) })));

function dns(type: "A" | "SRV"): Measure {
  return async (bench, size) => {
    const query = encode({
      type: "query",
      questions: [{ type, name: `${await serviceOf(bench, size)}.service.consul` }],
    });
    const { dnsPort } = await registryOf(bench);
    await using socket = createSocket("udp4").bind(0, "127.0.0.1");
    const isAnswered = async (): Promise<boolean> => {
      socket.send(query, dnsPort, "127.0.0.1");
      const [response] = await once(socket, "message");
      return decode(response).answers!.length > 0;
    };
    await waitFor("the service has records", isAnswered);
    return await timeOf(async () => assert(await isAnswered()));
  };
}

/** Times a GET in whose path `%` stands for the name that `prepare` returns. The response must have N of `item`. */
function consulApi(prepare: Prepare, path: string, item: RegExp): Measure {
  return async (bench, size) => {
    const name = await prepare(bench, size);
    const url = `${(await registryOf(bench)).url}${path.replace("%", name)}`;
    await waitFor(`${url} has ${size} results`, async () => (await request(url)).match(item)?.length === size);
    return timeOf(async () => JSON.parse(await request(url)));
  };
}

/** Times a registration, until a blocking query of a service with N instances returns it. */
async function blockingQuery(bench: Bench, size: number): Promise<number> {
  const Name = await serviceOf(bench, size);
  const { url } = await registryOf(bench);
  const ID = uniqueName("instance");
  let index = "0";
  const untilListed = async (port: number): Promise<void> => {
    for (let isListed = false; !isListed;) {
      const response = await fetch(`${url}/v1/health/service/${Name}?index=${index}`);
      index = response.headers.get("x-consul-index")!;
      isListed = ((await response.json()) as { Service: { Port: number } }[]).some((it) => it.Service.Port === port);
    }
  };
  const ms = await timeOf((Port) => {
    const body = JSON.stringify({ ID, Name, Address: "127.0.0.1", Port });
    return Promise.all([untilListed(Port), request(`${url}/v1/agent/service/register`, { method: "PUT", body })]);
  });
  await request(`${url}/v1/agent/service/deregister/${ID}`, { method: "PUT" });
  return ms;
}

const headers = { "quorate-console": "1" };

async function firstMessage(response: Response): Promise<void> {
  const input = Readable.fromWeb(response.body!);
  const [line] = await once(createInterface({ input }), "line");
  assert.equal(JSON.parse(line).error, undefined);
  input.destroy();
}

/** Times the first request of a page, because the console caches some responses. */
function page(
  prepare: Prepare,
  path: string,
  read = (response: Response): Promise<unknown> => response.text(),
): Measure {
  return async (bench, size) => {
    const name = await prepare(bench, size);
    const url = `${await consoleOf(bench)}${path.replace("%", name)}`;
    await request(`${await consoleOf(bench)}/session`, { headers });
    return timeOnce(async () => {
      const response = await fetch(url, { headers });
      assert(response.ok, `failed to request ${url}: ${response.status}`);
      await read(response);
    });
  };
}

export const serverRows: readonly Row[] = [
  row("gateway-range", "gateway: list N keys", 1000, withEtcd(gatewayRange)),
  row("gateway-put", "gateway: N concurrent puts", 10, withEtcd(gatewayPuts)),
  row("dns-a", "DNS: an A query of N instances", 100, withConsul(dns("A"))),
  row("dns-srv", "DNS: an SRV query of N instances", 100, withConsul(dns("SRV"))),
  row(
    "consul-health",
    "Consul API: health of N instances",
    100,
    withConsul(consulApi(serviceOf, "/v1/health/service/%?passing", /"Checks":/g)),
  ),
  row(
    "consul-services",
    "Consul API: list N services",
    50,
    withConsul(consulApi(servicesOf, "/v1/catalog/services", /"many-/g)),
  ),
  row("consul-kv", "Consul API: read N keys", 1000, withConsul(consulApi(keysOf, "/v1/kv/%?recurse", /"Key"/g))),
  row(
    "consul-blocking",
    "Consul API: a registration ends a blocking query of N instances",
    100,
    withConsul(blockingQuery),
  ),
  row(
    "prometheus",
    "Prometheus targets, with a service of N instances",
    100,
    consulApi(serviceOf, "/prometheus/targets", /service":\s*"web-/g),
  ),
  row("console-overview", "console: the overview, with N keys", 1000, page(keysOf, "/overview")),
  row("console-keys", "console: browse a prefix of N keys", 1000, page(keysOf, "/keys/children?prefix=%")),
  row("console-export", "console: export N keys", 1000, page(keysOf, "/keys/export?format=jsonl&prefix=%")),
  row("console-services", "console: list N services", 50, page(servicesOf, "/services", firstMessage)),
  row("console-service", "console: a service of N instances", 100, page(serviceOf, "/services/%", firstMessage)),
  row("console-locks", "console: list N locks", 100, page(locksOf, "/coordination")),
  row("console-leases", "console: list N leases", 100, page(locksOf, "/leases")),
  row("console-dead", "console: a page of N dead letters", 500, page(deadLettersOf, "/queues/items?state=dead&name=%")),
  row("console-config", "console: a release of N settings", 200, page(releaseOf, "/configs/values?version=1&name=%")),
];
