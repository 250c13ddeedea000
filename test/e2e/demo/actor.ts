// Common code of the demo's child processes. Each receives commands over IPC and exits if its parent does.
import { type Client, connect, type DurationString } from "../../../sdk/index.ts";
import type { Order, Report } from "./messages.ts";

export const report = (message: Report): void => {
  process.send?.(message);
};

/** Connects using the endpoints, name and TTL from the command line. `onOrder` receives commands sequentially. */
export async function enter(
  play: (client: Client, name: string, ttl: DurationString) => Promise<(order: Order) => Promise<void> | void>,
): Promise<void> {
  const [endpoints, name, ttl] = process.argv.slice(2);
  if (endpoints === undefined || name === undefined || ttl === undefined) {
    throw new Error("expected three arguments: comma-separated endpoints, a name and a lease TTL");
  }
  process.on("disconnect", () => process.exit(1));
  const client = await connect({ endpoints: endpoints.split(",") });
  // Commands may arrive before the setup is complete.
  const early: Order[] = [];
  let onOrder = (order: Order): Promise<void> | void => {
    early.push(order);
  };
  let work: Promise<void> = Promise.resolve();
  process.on("message", (order: Order) => {
    work = work.then(() => onOrder(order));
  });
  onOrder = await play(client, name, ttl as DurationString);
  for (const order of early.splice(0)) work = work.then(() => onOrder(order));
}

/** Reports the shutdown to the parent and exits. */
export async function leave(client: Client): Promise<never> {
  await client.close();
  await new Promise<void>((resolve) => {
    if (process.send === undefined) resolve();
    else process.send({ kind: "left" } satisfies Report, undefined, undefined, () => resolve());
  });
  process.exit(0);
}
