// A rolling upgrade from fed7ff8b, whose members know neither commit offers nor waits that start with the join.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../../recipes/everything.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { transpileCommit } from "./old-build.ts";
import { RollingCluster } from "./rolling-cluster.ts";

test("a rolling upgrade and a rollback under lock traffic have no overlap and no failed call", async (t) => {
  const dir = tempDir(t);
  const oldBuild = { program: transpileCommit("fed7ff8b", dir) };
  const previous: typeof current = await import(pathToFileURL(join(dir, "dist/recipes/everything.js")).href);
  await RollingCluster.run(t, oldBuild, async (cluster) => {
    const endpoints = cluster.specs.map(({ clientUrl }) => clientUrl);
    const turns = [0, 0, 0];
    let [holders, lastToken, isOver] = [0, 0n, false];
    async function contend({ connect, Mutex }: typeof current, index: number): Promise<void> {
      const ordered = [...endpoints.slice(index), ...endpoints.slice(0, index)];
      await using client = await connect({
        endpoints: ordered,
        loadBalancingPolicy: "pickFirst",
        requestTimeout: "1m",
        session: { ttl: "2m" },
      });
      while (!isOver) {
        await new Mutex(client, "lock").runExclusive(async ({ token }) => {
          assert(++holders === 1 && token > lastToken, `${holders} holders, and token ${token} after ${lastToken}`);
          lastToken = token;
          await client.kv.get("other");
          holders--;
        });
        turns[index]!++;
      }
    }
    async function upgrade(): Promise<void> {
      for (const [index, build] of [
        [0, {}],
        [1, {}],
        [2, {}],
        [1, oldBuild],
        [1, {}],
      ] as const) {
        await cluster.replace(index, build);
        const before = [...turns];
        await waitFor(
          "every client has had further turns",
          () => turns.every((count, i) => count >= before[i]! + 20),
          120_000,
        );
      }
    }
    const contenders = [current, previous, current].map(contend);
    await Promise.all([...contenders, upgrade().finally(() => (isOver = true))]);
    t.diagnostic(`turns: ${turns}`);
  });
});
