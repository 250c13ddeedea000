// The health checker of the registry server, against the checks of a Consul agent. Both get the same requests.
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { waitFor } from "../../../support/wait.ts";
import { range, timeOnce } from "../../lib/repeat.ts";
import { type Bench, type Row, row, uniqueName, withConsul } from "../bench.ts";
import { registryOf, request } from "../fixtures.ts";

const pollMs = 50;

/** The time runs from the failure of N instances until the API lists none as passing. It includes the wait for their probes. */
async function failure(bench: Bench, size: number): Promise<number> {
  const { url } = await registryOf(bench, ["--check-allow=127.0.0.1/32:*"]);
  const target = createServer((socket) => socket.destroy()).listen({ host: "127.0.0.1", port: 0, backlog: size });
  await once(target, "listening");
  const Check = { TCP: `127.0.0.1:${(target.address() as AddressInfo).port}`, Interval: "1s" };
  const Name = uniqueName("database");
  for (const index of range(size)) {
    const ID = `${Name}-${index}`;
    const body = JSON.stringify({ ID, Name, Address: "127.0.0.1", Port: 1024 + index, Check });
    await request(`${url}/v1/agent/service/register`, { method: "PUT", body });
    bench.defer(() => request(`${url}/v1/agent/service/deregister/${ID}`, { method: "PUT" }));
  }
  const untilPassing = (count: number): Promise<unknown> => {
    const passing = async () => JSON.parse(await request(`${url}/v1/health/service/${Name}?passing`)).length;
    return waitFor(`${count} instances pass`, async () => (await passing()) === count, 120_000, pollMs);
  };
  await untilPassing(size);
  target.close();
  return timeOnce(() => untilPassing(0));
}

export const checkRows: readonly Row[] = [
  row("checks-failure", "N instances fail a TCP check with an interval of 1 s", 20, withConsul(failure)),
];
