// The client against a three-member cluster with leader failures and paused members.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { type Client, compare, connect, op, QuorateError } from "../../../sdk/index.ts";
import { type ServerUnderTest, targets } from "../../support/server-under-test.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { rejection } from "../harness.ts";

const args = ["--heartbeat-interval", "20", "--election-timeout", "200"];

for (const target of targets()) {
  describe(`three members of ${target.name}`, () => {
    let servers: readonly ServerUnderTest[] = [];
    const clients: Client[] = [];
    const client = async (options: Partial<Parameters<typeof connect>[0] & object> = {}): Promise<Client> => {
      const made = await connect({
        endpoints: servers.map((server) => server.endpoint),
        electionTimeout: "200ms",
        connectTimeout: "20s",
        ...options,
      });
      clients.push(made);
      return made;
    };
    before(async () => {
      servers = await target.startCluster(3, { args });
    });
    after(async () => {
      await Promise.all(clients.map((made) => made.close({ revokeLeases: false })));
      await Promise.all(servers.map((server) => server.dispose()));
    });

    /** Retries a call that fails because of an election, which can happen at any time. */
    async function persistently<T>(call: () => Promise<T>): Promise<T> {
      const endMs = performance.now() + 60_000;
      for (;;) {
        try {
          return await call();
        } catch (error) {
          if (!(error instanceof QuorateError) || performance.now() > endMs) throw error;
          await sleep(50);
        }
      }
    }

    /** Returns the current leader. */
    async function leader(): Promise<ServerUnderTest> {
      for (;;) {
        for (const server of servers) {
          try {
            await using single = await connect({ endpoints: server.endpoint, connectTimeout: "300ms" });
            const { leaderId, header } = await single.maintenance.status({ timeout: "1s" });
            if (leaderId === header.memberId) return server;
          } catch {
            // A member that is down is not the leader.
          }
        }
        await sleep(50);
      }
    }

    test("a leader crash during writes, a watch and a lease loses and duplicates no acknowledged write", async () => {
      const writer = await client();
      const watcher = await client();
      const lease = await persistently(() => writer.lease.open({ ttl: "20s" }));
      await persistently(() => writer.kv.put("held", "x", { leaseId: lease.id }));
      await using watch = watcher.watch({ prefix: "w/" });
      await watch.ready;
      const events: [string, bigint][] = [];
      const following = (async () => {
        for await (const batch of watch) {
          for (const event of batch.events) events.push([event.key, event.modRevision]);
        }
      })();
      const outcomes = new Map<string, string>();
      let isOver = false;
      const writing = Promise.all(
        Array.from({ length: 4 }, async (_, worker) => {
          for (let index = 0; !isOver; index++) {
            const key = `w/${worker}/${index}`;
            try {
              await writer.kv.put(key, "x", { timeout: "5s" });
              outcomes.set(key, "applied");
            } catch (error) {
              assert(error instanceof QuorateError, String(error));
              outcomes.set(key, error.outcome);
            }
            await sleep(5);
          }
        }),
      );
      const moreWrites = (): Promise<void> => {
        const applied = (): number => [...outcomes.values()].filter((outcome) => outcome === "applied").length;
        const before = applied();
        return waitFor("more writes are acknowledged", () => applied() > before + 20, 120_000);
      };
      try {
        await moreWrites();
        const first = await leader();
        await first.kill();
        await moreWrites();
        await first.start();
        const second = await leader();
        await second.pause();
        await moreWrites();
        second.resume();
        await moreWrites();
      } finally {
        isOver = true;
        await writing;
      }
      const { items } = await persistently(() => writer.kv.list({ prefix: "w/" }));
      const versions = new Map(items.map((item) => [item.key, item.version]));
      const counts: { [outcome: string]: number } = {};
      for (const [key, outcome] of outcomes) {
        counts[outcome] = (counts[outcome] ?? 0) + 1;
        const version = versions.get(key) ?? 0n;
        assert(version <= 1n, `${key} was written ${version} times`);
        if (outcome === "applied") assert.equal(version, 1n, `${key} was acknowledged`);
        if (outcome === "notApplied") assert.equal(version, 0n, `${key} was said not to be applied`);
      }
      console.log(`# outcomes ${JSON.stringify(counts)}`);
      const newest = items.reduce((max, item) => (item.modRevision > max ? item.modRevision : max), 0n);
      await waitFor("the watch has received the last event", () => watch.revision >= newest);
      await watch.close();
      await following;
      assert.deepEqual(
        // A write of unknown outcome may still have landed after the list.
        events.filter(([, revision]) => revision <= newest),
        items.map((item) => [item.key, item.modRevision] as [string, bigint]).sort((a, b) => Number(a[1] - b[1])),
      );
      await waitFor("no keepalive is overdue", () => lease.state === "held" || lease.lost !== undefined);
      assert.equal(lease.lost, undefined);
      assert.equal((await persistently(() => watcher.kv.get("held")))?.leaseId, lease.id);
    });

    test("reads are monotonic across members", async () => {
      const rotating = await client({ loadBalancingPolicy: "roundRobin" });
      const writer = await client();
      const { revision: first } = await persistently(() => writer.kv.put("monotone", "0"));
      let isOver = false;
      const writing = (async () => {
        for (let value = 1; !isOver; value++) await persistently(() => writer.kv.put("monotone", String(value)));
      })();
      // Revisions rather than values: a write of unknown outcome may land after a later one.
      let last = 0n;
      try {
        for (let round = 0; round < 300; round++) {
          const serializable = round % 2 === 0;
          const stored = await persistently(() => rotating.kv.get("monotone", { serializable }));
          const revision = stored?.modRevision ?? 0n;
          assert(revision >= last, `${revision} after ${last}`);
          last = revision;
        }
      } finally {
        isOver = true;
        await writing;
      }
      assert(last >= first);
    });

    test("concurrent calls of all kinds succeed with roundRobin", async () => {
      const rotating = await client({ loadBalancingPolicy: "roundRobin" });
      const exists = compare("shared").exists();
      const kinds: readonly (() => Promise<unknown>)[] = [
        () => rotating.kv.put("shared", "x"),
        () => rotating.kv.delete("nothing"),
        () => rotating.txn().if(exists).commit(),
        () => rotating.kv.get("shared", { serializable: true }),
        () => rotating.txn().if(exists).then(op.put("shared", "y")).commit(),
        async () => rotating.lease.revoke((await rotating.lease.grant({ ttl: "10s" })).id),
      ];
      const work = async (worker: number): Promise<readonly string[]> => {
        const failures: string[] = [];
        for (let index = worker; index < 150; index++) {
          await kinds[index % kinds.length]!().catch((error: Error) => failures.push(error.message));
        }
        return failures;
      };
      const failures = (await Promise.all(Array.from({ length: 8 }, (_, worker) => work(worker)))).flat();
      // An election can happen at any time and must be reported as such.
      assert.deepEqual(
        failures.filter((message) => message.includes("revision")),
        [],
      );
    });

    test("a partitioned member does not evaluate txn conditions against its local state", async () => {
      const [lone, ...others] = servers as [ServerUnderTest, ...ServerUnderTest[]];
      const single = await client({ endpoints: lone.endpoint });
      await persistently(() => single.kv.put("judged", "1"));
      const exists = compare("judged").exists();
      assert((await persistently(() => single.txn().if(exists).commit())).succeeded);
      await Promise.all(others.map((server) => server.pause()));
      try {
        const deadline = { timeout: "1s" } as const;
        const unfounded = [
          single.txn().if(exists).commit(deadline),
          single.txn().commit(deadline),
          single.txn().then(single.txn().if(exists).asOp()).commit(deadline),
        ];
        for (const error of await Promise.all(unfounded.map(rejection))) assert(error instanceof QuorateError);
      } finally {
        for (const server of others) server.resume();
      }
      const result = await persistently(() => single.txn().if(exists).commit());
      assert.deepEqual([result.succeeded, result.responses], [true, []]);
      assert((await persistently(() => single.txn().commit())).succeeded);
    });

    test("the endpoints can be learned from the cluster", async () => {
      const single = await client({ endpoints: servers[0]!.endpoint });
      const urls = await persistently(() => single.refreshEndpoints());
      assert.deepEqual([...urls].sort(), servers.map((server) => server.endpoint).sort());
      assert.equal((await persistently(() => single.cluster.list())).members.length, 3);
    });
  });
}
