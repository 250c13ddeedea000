// Locks behind HAProxy while a member is paused. An acquisition times out, its cleanup waits in the paused member, the caller
// acquires again, and the member resumes. The late requests must not end the new ownership.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, type HeldLock, Mutex, ReadWriteLock, Semaphore } from "../../../recipes/index.ts";
import { type Client, connect, QuorateError } from "../../../sdk/index.ts";
import { freeUrls } from "../../support/members.ts";
import { requires } from "../../support/requirements.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { Cluster } from "./cluster/cluster.ts";
import { Recorder } from "./topology/history.ts";
import { haproxyHttp2 } from "./topology/proxy-commands.ts";
import { ProxyProcess } from "./topology/proxy-process.ts";

type Owned = Pick<HeldLock, "token" | "signal" | "release">;
type Acquire = (client: Client, name: string, wait: { readonly timeout: number }) => Promise<Owned>;

const write: Acquire = (client, name, wait) => new ReadWriteLock(client, name).write.acquire(wait);
/** How the holder acquires, and how its rival does if that differs. */
const kinds: Record<string, readonly [holder: Acquire, rival?: Acquire]> = {
  mutex: [(client, name, wait) => new Mutex(client, name).acquire(wait)],
  read: [(client, name, wait) => new ReadWriteLock(client, name).read.acquire(wait), write],
  write: [write],
  semaphore: [(client, name, wait) => new Semaphore(client, name, { permits: 1 }).acquire(wait)],
  election: [(client, name, wait) => new Election(client, name).campaign("candidate", wait)],
};
const locksPerKind = 12;
const longWait = { timeout: 60_000 };
/** No session expires, so nothing may end an ownership. */
const session = { ttl: "4m" } as const;

test("late requests from a paused member behind HAProxy end no lock", requires("haproxy"), async (t) => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const listen = new URL((await freeUrls()).clientUrl);
  const members = cluster.members.map(({ endpoint }) => new URL(endpoint));
  const context = { listen, members, directory: cluster.folder, namespace: "", tls: undefined, etcd: undefined };
  const violations: string[] = [];
  let timeouts = 0;

  async function acquireUntilHeld(acquire: Acquire, client: Client, name: string): Promise<Owned> {
    for (let attempt = 1; ; attempt++, timeouts++) {
      try {
        return await acquire(client, name, { timeout: 1000 });
      } catch (error) {
        if (!(error instanceof QuorateError) || error.code !== "TIMEOUT" || attempt === 60) throw error;
      }
    }
  }

  for (let round = 0; round < 3; round++) {
    // A new proxy takes all members for healthy.
    await using proxy = new ProxyProcess(listen, haproxyHttp2(context), new Recorder());
    await proxy.start();
    const leader = await cluster.untilLeader();
    const paused = cluster.members.filter((member) => member !== leader)[round % 2]!;
    await using client = await connect({ endpoints: listen.origin, session });
    await using other = await connect({ endpoints: leader.endpoint, session });
    const locks = Object.entries(kinds).flatMap(([kind, [acquire, rival = acquire]]) =>
      Array.from({ length: locksPerKind }, (_, at) => ({ name: `locks/${round}-${kind}-${at}`, acquire, rival })),
    );
    const earlier = await Promise.all(locks.map(({ name, acquire }) => acquire(client, name, longWait)));
    await Promise.all(earlier.map((owned) => owned.release(longWait)));

    await paused.process.freeze();
    const held = await Promise.all(locks.map(({ name, acquire }) => acquireUntilHeld(acquire, client, name)));
    let isReleasing = false;
    const rivals = locks.map(async ({ name, rival }, at) => {
      const { signal, token } = held[at]!;
      const next = await rival(other, name, longWait);
      if (!isReleasing)
        violations.push(`${name} was taken over ${signal.aborted ? "after" : "before"} its signal aborted`);
      if (token <= earlier[at]!.token || next.token <= token) violations.push(`${name} has a token out of order`);
      await next.release(longWait);
    });
    const leasedKeys = async () => (await other.kv.list({ prefix: "locks/" })).items.filter(({ leaseId }) => leaseId);
    await waitFor("the rivals wait", async () => (await leasedKeys()).length >= 2 * locks.length);
    paused.process.thaw();
    await using resumed = await connect({ endpoints: paused.endpoint, requestTimeout: "30s" });
    await resumed.kv.get("caught-up");
    // Nothing shows when the member has processed its last late request.
    await sleep(2000);
    isReleasing = true;
    const release = (owned: Owned) => owned.release(longWait).catch((error: Error) => violations.push(error.message));
    await Promise.all([...held.map(release), ...rivals]);
    // The sessions are still open, so a leftover key would stay.
    await waitFor("no key is left", async () => (await other.kv.keys({ prefix: "locks/" })).length === 0);
  }
  t.diagnostic(`${timeouts} acquisitions timed out`);
  assert(timeouts > 0, "no request reached the paused member");
  assert.deepEqual(violations, []);
});
