// The time from the failure of a leader to the next acknowledged write, seen by two clients at once.
import { setMaxListeners } from "node:events";
import { connect } from "../../../sdk/index.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { type Cluster, credentials } from "./cluster.ts";
import { monotonicMs } from "./driver.ts";

/** The same as in the driver's step `write-steadily`. */
const writeIntervalMs = 5;
/** A random wait of up to one heartbeat interval is added, so that failures do not align with heartbeats. */
const settleMs = 200;
const heartbeatMs = 100;

/** Finds the first acknowledgement of a write that was sent after a given time. */
class Acknowledgements {
  readonly #writes: { readonly sentMs: number; readonly atMs: number }[] = [];

  add(sentMs: number, atMs: number): void {
    this.#writes.push({ sentMs, atMs });
  }

  async firstSentAfter(timeMs: number): Promise<number> {
    const find = () => this.#writes.find(({ sentMs }) => sentMs > timeMs);
    await waitFor("a write is acknowledged", () => find() !== undefined, 60_000);
    return find()!.atMs;
  }
}

async function writeWithSdk(cluster: Cluster, acknowledgements: Acknowledgements): Promise<AsyncDisposable> {
  const { caFile, members } = cluster;
  const security = caFile === undefined ? {} : { tls: { caFile }, credentials };
  const client = await connect({ endpoints: members.map(({ endpoint }) => endpoint), ...security });
  const stopped = new AbortController();
  setMaxListeners(0, stopped.signal);
  const timer = setInterval(() => {
    const sentMs = monotonicMs();
    client.kv.put("/bench/sdk", String(sentMs), { signal: stopped.signal }).then(
      () => acknowledgements.add(sentMs, monotonicMs()),
      // Writes are expected to fail while there is no leader.
      () => undefined,
    );
  }, writeIntervalMs);
  return {
    async [Symbol.asyncDispose]() {
      clearInterval(timer);
      stopped.abort();
      await client.close();
    },
  };
}

/**
 * Kills or suspends the leader, and brings it back after both clients have recovered. The clients are new, so that no
 * reconnection backoff carries over from an earlier failure.
 */
export async function failLeader(cluster: Cluster, how: "kill" | "pause"): Promise<{ goMs: number; sdkMs: number }> {
  const go = new Acknowledgements();
  const sdk = new Acknowledgements();
  await using driver = cluster.drive(["write-steadily"]);
  driver.onReport = (_, { sentMs = 0, atMs = 0 }) => go.add(sentMs, atMs);
  await using _writer = await writeWithSdk(cluster, sdk);
  const leader = await cluster.leader();
  await Promise.all([go.firstSentAfter(0), sdk.firstSentAfter(0)]);
  await sleep(settleMs + Math.random() * heartbeatMs);
  const failedMs = monotonicMs();
  await leader[how]();
  // A write that was sent earlier may have been committed by the old leader.
  const goneMs = monotonicMs();
  const [goAtMs, sdkAtMs] = await Promise.all([go.firstSentAfter(goneMs), sdk.firstSentAfter(goneMs)]);
  if (how === "kill") await leader.start();
  else leader.resume();
  await driver.finish();
  return { goMs: goAtMs - failedMs, sdkMs: sdkAtMs - failedMs };
}
