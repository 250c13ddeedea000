// The time from the failure of a leader to the next acknowledged write, seen by three clients at once.
import assert from "node:assert/strict";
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

/** The client knows all members, and starts on the one at `url`. */
async function writeWithSdk(
  cluster: Cluster,
  url: string,
  acknowledgements: Acknowledgements,
): Promise<AsyncDisposable> {
  const { caFile, members } = cluster;
  const security = caFile === undefined ? {} : { tls: { caFile }, credentials };
  const client = await connect({ endpoints: url, ...security });
  await client.kv.put("/bench/sdk", "");
  client.setEndpoints(members.map(({ endpoint }) => endpoint));
  await client.kv.put("/bench/sdk", "");
  assert.equal(client.inspect().endpoints.find(({ isCurrent }) => isCurrent)?.url, url);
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
 * Kills or suspends the leader, and brings it back after all clients have recovered. The clients are new, so that no
 * reconnection backoff carries over from an earlier failure.
 */
export async function failLeader(
  cluster: Cluster,
  how: "kill" | "pause",
): Promise<{ goMs: number; sdkOnFollowerMs: number; sdkOnLeaderMs: number }> {
  const go = new Acknowledgements();
  const onFollower = new Acknowledgements();
  const onLeader = new Acknowledgements();
  await using driver = cluster.drive(["write-steadily"]);
  driver.onReport = (_, { sentMs = 0, atMs = 0 }) => go.add(sentMs, atMs);
  const leader = await cluster.leader();
  const follower = cluster.members.find((member) => member !== leader)!;
  await using _followerWriter = await writeWithSdk(cluster, follower.endpoint, onFollower);
  await using _leaderWriter = await writeWithSdk(cluster, leader.endpoint, onLeader);
  await Promise.all([go, onFollower, onLeader].map((client) => client.firstSentAfter(0)));
  await sleep(settleMs + Math.random() * heartbeatMs);
  const failedMs = monotonicMs();
  await leader[how]();
  // A write that was sent earlier may have been committed by the old leader.
  const goneMs = monotonicMs();
  const outageMsOf = async (client: Acknowledgements) => (await client.firstSentAfter(goneMs)) - failedMs;
  const outages = {
    goMs: await outageMsOf(go),
    sdkOnFollowerMs: await outageMsOf(onFollower),
    sdkOnLeaderMs: await outageMsOf(onLeader),
  };
  if (how === "kill") await leader.start();
  else leader.resume();
  await driver.finish();
  return outages;
}
