// The SDK's registry, resolver and catalog.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import type { ResolveOptions } from "../../../../recipes/everything.ts";
import { timeOnce, times } from "../../lib/repeat.ts";
import { type Bench, type Measure, type Row, row, timeOf, uniqueName } from "../bench.ts";
import { serviceOf, servicesOf, zones } from "../fixtures.ts";

const strategies = ["weighted", "leastPending", "roundRobin", "random", "consistentHash"] as const;
const registryOf = ({ sdk, client }: Bench) => new sdk.Registry(client);
const nothing = async (): Promise<void> => undefined;
const changes = 60;
const picksPerSample = 10;

const cpuMs = (): number => (process.threadCpuUsage().user + process.threadCpuUsage().system) / 1000;

async function changeCpu(bench: Bench, size: number): Promise<number> {
  const service = await serviceOf(bench, size);
  await using resolver = await registryOf(bench).resolve(service);
  const churn = new Worker(new URL("../churn.ts", import.meta.url), { workerData: { access: bench.access, service } });
  bench.defer(() => churn.terminate());
  const follow = async (): Promise<void> => {
    for (let change = 0; change < changes; change++) {
      churn.postMessage("change");
      await once(resolver, "change");
      await resolver.run(nothing);
    }
  };
  await follow();
  const startMs = cpuMs();
  await follow();
  const spentMs = cpuMs() - startMs;
  assert.equal(resolver.endpoints.length, size);
  return spentMs / changes;
}

/** With `isZoned`, the caller prefers one of three zones, in which it has ejected an instance. */
function pick(strategy: (typeof strategies)[number], isZoned: boolean): Measure {
  const zoned: ResolveOptions = { preferredZones: [zones[0]], ejection: { duration: "1h", maxDuration: "1h" } };
  return async (bench, size) => {
    const options = { strategy, ...(isZoned && zoned) };
    await using resolver = await registryOf(bench).resolve(await serviceOf(bench, size), options);
    const affinityOf = (user: number) => (strategy === "consistentHash" ? { affinity: `user-${user}` } : {});
    let ejected: string | undefined;
    const refuse = async ({ address }: { address: string }): Promise<never> => {
      ejected = address;
      throw Object.assign(new Error("refused"), { code: "ECONNREFUSED", syscall: "connect" });
    };
    if (isZoned) await assert.rejects(resolver.run(refuse, affinityOf(0)), /refused/);
    const call = async ({ address }: { address: string }): Promise<void> => assert(address !== ejected);
    const ms = await timeOf(async (round) => {
      for (let i = 0; i < picksPerSample; i++) await resolver.run(call, affinityOf(round * picksPerSample + i));
    });
    return (1000 * ms) / picksPerSample;
  };
}

/** The hundredfold size shows a cost that grows with the list, even if it is small at first. */
const wide = (name: string, title: string, measure: Measure): Row => ({
  ...row(name, title, 50, measure),
  sizes: [50, 5000],
});

export const serviceRows: readonly Row[] = [
  wide("change", "CPU time of one change of N instances, and a pick", changeCpu),
  ...strategies.flatMap((name) => [
    wide(`pick-${name}`, `one pick among N, ${name}, µs`, pick(name, false)),
    wide(`pick-${name}-zones`, `one pick among N, ${name}, zones and an ejected instance, µs`, pick(name, true)),
  ]),
  row("pick-consistentHash-1000", "one pick among N, consistentHash, µs", 100, pick("consistentHash", false)),
  wide("resolve", "resolve a service of N instances", async (bench, size) => {
    const service = await serviceOf(bench, size);
    return timeOf(async () => {
      await using resolver = await registryOf(bench).resolve(service);
      assert.equal(resolver.endpoints.length, size);
    });
  }),
  wide("inspect", "inspect a service of N instances", async (bench, size) => {
    const service = await serviceOf(bench, size);
    return timeOf(async () => assert.equal((await registryOf(bench).inspect(service)).length, size));
  }),
  row("register", "register and remove N instances at once", 50, (bench, size) => {
    const [registry, service] = [registryOf(bench), uniqueName("web")];
    const add = (index: number) => registry.register({ service, address: `127.0.0.1:${1024 + index}` });
    return timeOnce(async () => Promise.all((await times(size, add)).map((registration) => registration.close())));
  }),
  row("catalog", "open a catalog of N services", 50, async (bench, size) => {
    const startsWith = await servicesOf(bench, size);
    return timeOf(async () => {
      await using catalog = await registryOf(bench).openCatalog({ startsWith });
      assert.equal(catalog.services.length, size);
    });
  }),
  wide("catalog-change", "a change of N instances reaches a catalog", async (bench, size) => {
    const [registry, service] = [registryOf(bench), await serviceOf(bench, size)];
    await using catalog = await registry.openCatalog({ startsWith: service });
    await using registration = await registry.register({ service, address: "127.0.0.1:8081" });
    return await timeOf(async (round) => {
      await Promise.all([once(catalog, "change"), registration.update({ weight: 1 + round })]);
      assert(catalog.instances(service).length > size);
    });
  }),
  row("persistent", "add N persistent instances at once", 50, (bench, size) => {
    const [{ persistent }, service] = [registryOf(bench), uniqueName("database")];
    return timeOnce(() => times(size, (index) => persistent.add({ service, address: `127.0.0.1:${1024 + index}` })));
  }),
];
