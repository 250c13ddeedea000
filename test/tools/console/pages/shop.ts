// Sample workload for the screenshots: services, locks, an election, a queue and configuration.
import { Election, Mutex, openSession, Queue, Registry, Semaphore, startSchedule } from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { sleep } from "../../../support/wait.ts";

const services = [
  { service: "shop/billing", version: "2.4.1", instances: 3 },
  { service: "shop/cart", version: "1.9.0", instances: 2 },
  { service: "shop/search", version: "5.0.2", instances: 4 },
  { service: "shop/web", version: "8.1.0", instances: 3 },
  { service: "ops/mailer", version: "1.2.3", instances: 1 },
];

const settings = {
  "config/shop/web": { theme: "dark", limits: { requestsPerSecond: 200 }, features: ["reviews", "gift-cards"] },
  "config/shop/billing": { currency: "EUR", retries: 3 },
};

export interface Shop extends AsyncDisposable {
  readonly client: Client;
}

export async function openShop(endpoints: readonly string[]): Promise<Shop> {
  const client = await connect(endpoints);
  const registry = new Registry(client);
  let host = 0;
  for (const { service, version, instances } of services) {
    for (let number = 1; number <= instances; number++) {
      await registry.register({
        service,
        id: `${service.split("/")[1]}-${number}`,
        address: `10.0.0.${++host}:8080`,
        zone: `eu-${1 + (number % 2)}`,
        metadata: { version, tags: number === 1 ? ["public", "canary"] : ["public"] },
      });
    }
  }
  const [first, second, third] = await Promise.all([1, 2, 3].map(() => openSession(client)));
  const gone = (): undefined => undefined;
  await new Mutex(client, "locks/orders/42", { session: first! }).acquire();
  new Mutex(client, "locks/orders/42", { session: second! }).acquire().catch(gone);
  new Mutex(client, "locks/orders/42", { session: third! }).acquire().catch(gone);
  await new Election(client, "leaders/reports", { session: first! }).campaign("reports-1");
  await new Semaphore(client, "limits/exports", { permits: 2, session: second! }).acquire();
  const nightly = startSchedule(client, "jobs/nightly-report", "0 3 * * *", () => undefined);
  const queue = new Queue(client, "jobs/invoices");
  for (let request = 1_001; request <= 1_005; request++) await queue.add(`order ${request}`);
  for (const [key, value] of Object.entries(settings)) await client.kv.put(key, JSON.stringify(value, null, 2));
  for (let request = 1_001; request <= 1_200; request++) {
    await client.kv.put(
      `orders/2026/${request}`,
      JSON.stringify({ request, state: request < 1_190 ? "shipped" : "paid" }),
    );
  }
  const ending = new AbortController();
  const busy = work(client, ending.signal);
  return {
    client,
    async [Symbol.asyncDispose]() {
      ending.abort();
      await busy;
      await nightly.close();
      await client.close();
    },
  };
}

/** Reads and updates orders at a varying rate. */
async function work(client: Client, signal: AbortSignal): Promise<void> {
  for (let turn = 0; !signal.aborted; turn++) {
    const key = `orders/2026/${1_190 + (turn % 10)}`;
    const reads = Math.round(12 + 8 * Math.sin(turn / 20));
    await Promise.all(Array.from({ length: reads }, () => client.kv.get(key)));
    await client.kv.put(
      key,
      JSON.stringify({ request: 1_190 + (turn % 10), state: turn % 2 === 0 ? "packed" : "paid" }),
    );
    await sleep(100);
  }
}
