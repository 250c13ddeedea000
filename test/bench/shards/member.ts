// A process of the shards benchmark. It prints the start and the end of each task, with the time of the machine's
// monotonic clock. In the role `idle`, it has only a session and one watch.
import { once } from "node:events";
import { defaultSession, startShards } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";

const [role, kind, endpoints = "", count] = process.argv.slice(2);
const client = await connect({ endpoints: endpoints.split(","), session: { revokeOnDisconnect: kind === "quorate" } });
client.ref();

if (role === "idle") {
  await defaultSession(client);
  for await (const _ of client.watch({ prefix: "idle/" }, { snapshot: true })) console.log("ready");
} else {
  const ids = Array.from({ length: Number(count) }, (_, i) => `item-${i}`);
  const shards = startShards(client, "bench", { shards: ids }, async ({ id, token, signal }) => {
    console.log(`start ${id} ${token} ${process.hrtime.bigint()}`);
    if (!signal.aborted) await once(signal, "abort");
    console.log(`end ${id} ${token} ${process.hrtime.bigint()}`);
  });
  await shards.waitForJoin();
  console.log("ready");
  await once(process, "SIGTERM");
  await shards.close();
  await client.close();
}
