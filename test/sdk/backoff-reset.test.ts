// The reconnect backoff and the extended liveness timeout return to their initial values after a success.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../../sdk/index.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./harness.ts";

const deadAfterMs = 600;

/** Each workload keeps a stream open on the client, and makes no unary calls once it has started. */
const workloads: { readonly [name: string]: (client: Client) => Promise<unknown> } = {
  watch: (client) => client.watch("a", { resync: "error", ref: false }).ready,
  // A lease that is lost on a slow machine is replaced, so that keepalives continue.
  lease: async function open(client): Promise<void> {
    const lease = await client.lease.open({ ttl: "6s" });
    lease.signal.onabort = () => void (lease.lost?.reason === "released" || open(client).catch(() => undefined));
  },
};

eachTarget(
  (world) => {
    for (const [name, start] of Object.entries(workloads)) {
      test(`a client with only a ${name} recovers from each half-open connection with its initial timeouts`, async () => {
        await using proxy = await TcpProxy.start(world.server.endpoint);
        const liveness = { probeAfter: deadAfterMs / 2, deadAfter: deadAfterMs };
        const client = await world.connect({ endpoints: proxy.endpoint, liveness });
        await start(client);
        const endpoint = () => client.inspect().endpoints[0]!;
        const isReset = () =>
          endpoint().isConnected && endpoint().failures === 0 && endpoint().deadAfterMs === deadAfterMs;
        for (let round = 0; round < 2; round++) {
          proxy.blackhole();
          // After a stall, a keepalive can time out and count as a failure before the liveness check fails.
          await waitFor("the liveness timeout is extended", () => endpoint().deadAfterMs > deadAfterMs);
          assert(endpoint().failures > 0);
          proxy.heal();
          await waitFor("the timeouts are reset", isReset);
        }
      });
    }
  },
  { isConcurrent: true },
);
