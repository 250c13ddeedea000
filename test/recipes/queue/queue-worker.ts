// A worker process for the queue tests. The item `kill` kills the process before any item that was delivered with it
// has finished, and the item `hang` never finishes.
import { connectService, openSession, Queue } from "../../../recipes/index.ts";

const [endpoint, name, gracePeriod] = process.argv.slice(2);
const { client } = await connectService({
  connection: { endpoints: endpoint!, connectTimeout: "60s" },
  exitOn: ["SIGTERM"],
});
const session = await openSession(client, { ttl: "600s" });
console.log(`session ${session.id}`);

let isDoomed = false;

new Queue(client, name!, { session }).consume(
  async ({ value, attempt }) => {
    console.log(`${value} ${attempt}`);
    if (value === "kill") isDoomed = true;
    // Items that were claimed together start in the same turn of the event loop.
    await new Promise(setImmediate);
    if (isDoomed) process.kill(process.pid, "SIGKILL");
    if (value === "hang") await new Promise(() => undefined);
  },
  { concurrency: 4, gracePeriod: gracePeriod === undefined ? undefined : Number(gracePeriod) },
);
