// A simulated client that can make waiting reads.

import { Mutex } from "../../../recipes/index.ts";
import { type ClientOptions, compare } from "../../../sdk/index.ts";
import { maxWaitMs } from "../../../server/services/concurrency/deletion-waits.ts";
import type { SimulatedClient, Simulation } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

/** Long enough for a few requests, and well below the limit of a waiting read. */
export const briefMs = maxWaitMs / 5;

export const isGone = (key: string, token: bigint) => compare(key).createRevision("!=", token);

/** Starts a client that has a pipeline and an open session. Some simulated connections have no pipeline. */
export async function startWaiter(
  { start }: Simulation,
  options: Partial<ClientOptions> = {},
): Promise<SimulatedClient> {
  for (;;) {
    const started = await start(options);
    await new Mutex(started.client, "lock-warm-up").runExclusive(() => undefined);
    // A follower that has not applied the release would reject the waiting read.
    await sleep(briefMs);
    if (await started.client.txn().if(isGone("lock", 1n)).commitWaiting({})) return started;
    await started.client.close();
  }
}
