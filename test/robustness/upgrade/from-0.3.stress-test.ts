// Upgrades from the real 0.3 release, and rollbacks to it.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { Mutex, openSession, type Session } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { parseBackupName } from "../../../server/backup/location.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { runInProcess } from "../../e2e/cli/run-program.ts";
import { isLongRun } from "../../support/iterations.ts";
import { createMember, planMembers } from "../../support/members.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { buildCommit, release03Commit, transpileCommit } from "./old-build.ts";
import { RollingCluster } from "./rolling-cluster.ts";

const buildDir = mkdtempSync(join(tmpdir(), "quorate-test-"));
after(() => rmSync(buildDir, { recursive: true, force: true }));
const program = isLongRun ? buildCommit(release03Commit) : transpileCommit(release03Commit, buildDir);

const timeoutMs = 120_000;
const backupsIn = (dir: string) => readdirSync(dir).flatMap((name) => parseBackupName(name) ?? []);

describe("from 0.3", { concurrency: true }, () => {
  test("rolling upgrade, rollback of every member, and a final upgrade, under writes and backups", (t) => {
    const location = tempDir(t);
    const args = [`--backup-location=${location}`, "--backup-interval=2s", "--max-backups=2"];
    const current = { args, startTimeoutMs: timeoutMs };
    const previous = { ...current, program };
    const held = { ...current, args: [...args, "--max-feature-version=3"] };
    return RollingCluster.run(t, previous, async (cluster) => {
      const run = async (index: number, ...words: string[]): Promise<string> => {
        const endpoints = `--endpoints=${cluster.specs[index]!.clientUrl}`;
        const { status, stdout, stderr } = await runInProcess([...words, endpoints, "--command-timeout=60s"]);
        assert.equal(status, 0, stderr);
        return stdout.toString();
      };
      const untilBackupsOf = (release: "previous" | "current", count: number): Promise<void> => {
        const sinceMs = Date.now();
        const isNew = ({ identity, createdAtMs }: ReturnType<typeof backupsIn>[number]): boolean =>
          createdAtMs >= sinceMs && (identity === undefined) === (release === "previous");
        return waitFor(
          `the ${release} release saves backups`,
          () => backupsIn(location).filter(isNew).length >= count,
          timeoutMs,
        );
      };
      await cluster.untilFeatureVersion(3);
      await untilBackupsOf("previous", 1);

      for (const index of [0, 1, 2]) await cluster.replace(index, held);
      await run(0, "put", "k", "upgraded");
      await run(1, "quota", "set", "limited/", "--max-keys=7");
      await untilBackupsOf("current", 1);

      for (const index of [0, 1, 2]) await cluster.replace(index, previous);
      await run(1, "put", "k", "rolled back");
      await untilBackupsOf("previous", 1);

      for (const index of [0, 1, 2]) await cluster.replace(index, current);
      await cluster.untilFeatureVersion(supportedFeatureVersions.max);
      await untilBackupsOf("current", 2);
      assert.equal(new Set(backupsIn(location).flatMap(({ identity }) => identity ?? [])).size, 1);
      const histories = await Promise.all([0, 1, 2].map(async (i) => JSON.parse(await run(i, "history", "k"))));
      assert.equal(histories[0].versions.length, 2);
      assert.deepEqual(histories.slice(1), [histories[0], histories[0]]);
      assert.match(await run(2, "quota", "list"), /limited\//);
    });
  });

  test("SDK clients of both releases keep their sessions and share a lock through a rolling upgrade", (t) => {
    const current = { startTimeoutMs: timeoutMs };
    return RollingCluster.run(t, { ...current, program }, async (cluster) => {
      const endpoints = cluster.specs.map(({ clientUrl }) => clientUrl);
      const importPrevious = (path: string) => import(new URL(`../../${path}/index.js`, pathToFileURL(program)).href);
      const previous = { ...(await importPrevious("sdk")), ...(await importPrevious("recipes")) };
      await using proxy = await TcpProxy.start(endpoints[0]!);
      await using oldClient: Client = await previous.connect({ endpoints });
      await using newClient = await connect({ endpoints: endpoints.slice(1) });
      await using crashing = await connect({ endpoints: proxy.endpoint });
      const options = { ttl: "4m", revokeOnDisconnect: true } as const;
      const [oldSession, newSession] = [
        await previous.openSession(oldClient, { ttl: "4m" }),
        await openSession(newClient, options),
      ];
      const crashingSession = await openSession(crashing, options);
      let [holders, isDone] = [0, false];
      const contend = async (mutex: Mutex): Promise<void> => {
        while (!isDone) {
          const held = await mutex.acquire();
          assert.equal(++holders, 1);
          await cluster.moreWrites();
          holders--;
          await held.release().catch((error: { code: string }) => assert.equal(error.code, "INDETERMINATE"));
        }
      };
      const upgrade = async (): Promise<void> => {
        for (const index of [0, 1, 2]) await cluster.replace(index, current);
      };
      await Promise.all([
        contend(new previous.Mutex(oldClient, "lock", { session: oldSession })),
        contend(new Mutex(newClient, "lock", { session: newSession })),
        upgrade().finally(() => (isDone = true)),
      ]);
      const exists = async ({ id }: Session) => (await newClient.lease.timeToLive(id)) !== undefined;
      assert.deepEqual(await Promise.all([oldSession, newSession, crashingSession].map(exists)), [true, true, true]);

      // The session was opened on 0.3, and is bound once its member offers that. No other bound client uses that member.
      const bindMessages = /^grpc_server_msg_received_total\{.*grpc_method="Bind".*\} (\d+)$/m;
      const isBound = async () =>
        Number(bindMessages.exec(await (await fetch(`${endpoints[0]}/metrics`)).text())?.[1]) >= 2;
      await waitFor("the session is bound", isBound);
      await proxy.refuse();
      await waitFor("it is revoked", async () => (await oldClient.lease.timeToLive(crashingSession.id)) === undefined);
    });
  });

  test("backups without an identity are pruned and restored only as those of the cluster that saved them", async (t) => {
    const location = tempDir(t);
    const [first] = await planMembers(tempDir(t), 1);
    // The same peer URL gives the same cluster ID, so the two cannot run at once on one machine.
    const specs = { production: first, staging: { ...first, dataDir: tempDir(t) } };
    /** Runs a member until `isDone`, and returns the files that it added. */
    const runUntil = async (
      name: keyof typeof specs,
      build: { program?: string },
      isDone: (log: string) => boolean,
    ) => {
      const before = readdirSync(location);
      const args = [
        `--backup-location=${location}`,
        "--backup-interval=1s",
        `--max-backups=${build.program ? 100 : 1}`,
      ];
      await using member = createMember(specs[name], { ...build, args, startTimeoutMs: timeoutMs });
      await member.start();
      await waitFor(`${name} has saved its backups`, () => isDone(member.log), timeoutMs);
      await member.stop();
      return readdirSync(location).filter((file) => !before.includes(file) && file.endsWith(".db"));
    };
    const restore = async (): Promise<string> =>
      (await runInProcess(["snapshot", "restore", location, "--exact", `--data-dir=${join(tempDir(t), "d")}`])).stderr;
    const hasSaved = (count: number) => (log: string) => log.split("saved backup").length > count;

    const ofStaging = await runUntil("staging", { program }, hasSaved(1));
    assert.match(await restore(), /^Restored /);
    const ofProduction = await runUntil("production", { program }, hasSaved(2));
    assert.match(await restore(), /holds backups of 2 clusters/);

    await runUntil("production", {}, hasSaved(3));
    const remaining = readdirSync(location);
    assert.deepEqual(
      ofStaging.filter((file) => !remaining.includes(file)),
      [],
    );
    assert(!remaining.includes(ofProduction[0]!));
    assert.match(await restore(), /holds backups of 2 clusters/);

    // After a rollback, the latest backup has no identity.
    for (const file of ofStaging) rmSync(join(location, file));
    const latest = (await runUntil("production", { program }, hasSaved(1))).sort().at(-1)!;
    assert((await restore()).startsWith(`Restored ${join(location, latest)} `));
  });
});
