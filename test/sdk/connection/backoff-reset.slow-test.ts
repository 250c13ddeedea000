// The reconnect backoff and the extended liveness timeout return to their initial values after a success.

import assert from "node:assert/strict";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";

const deadAfterMs = 600;

/** Each workload keeps a stream open on the client, and makes no unary calls once it has started. */
const workloads: { readonly [name: string]: (client: Client) => Promise<unknown> } = {
  watch: (client) => client.watch("a", { resync: "error", ref: false }).ready,
  lease: (client) => client.lease.open({ ttl: "12s" }),
};

for (const [name, start] of Object.entries(workloads)) {
  simulate(
    `a client with only a ${name} recovers from each half-open connection with its initial timeouts`,
    async (world) => {
      const liveness = { probeAfter: deadAfterMs / 2, deadAfter: deadAfterMs };
      const { client, proxy } = await world.start({ liveness });
      await start(client);
      const endpoint = () => client.inspect().endpoints[0]!;
      const isReset = () =>
        endpoint().isConnected && endpoint().failures === 0 && endpoint().deadAfterMs === deadAfterMs;
      for (let round = 0; round < 2; round++) {
        proxy.blackhole();
        await waitFor("the liveness timeout is extended", () => endpoint().deadAfterMs > deadAfterMs);
        assert(endpoint().failures > 0);
        proxy.heal();
        await waitFor("the timeouts are reset", isReset);
      }
    },
  );
}
