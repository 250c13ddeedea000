// Repairs a schedule with the permissions that `app create` grants, and finds out who changed a job or a configuration.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { JobHandle, startSchedule, startSingleton } from "../../../../recipes/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { appClusters, connectWith } from "../app/app-cluster.ts";
import { runInProcess } from "../run-program.ts";

for (const [title, getCluster] of appClusters()) {
  const create = async (app: string, flags: string) => {
    const cluster = await getCluster();
    const file = join(cluster.dir, `${app}.json`);
    await cluster.must(`app create ${app} --namespace=staging/ ${flags} --yes --output=${file}`);
    const run = async (line: string, input = ""): Promise<string> => {
      const args = [...line.split(" "), "--write-out=simple"];
      const { status, stdout, stderr } = await runInProcess(args, { env: { QUORATECTL_CONTEXT: file }, input });
      return `${status} ${stderr.replace(/^Context: .*\n/, "")}${stdout}`;
    };
    return { run, client: await connectWith(file), root: cluster.root };
  };

  test(`${title}: three missed days are run in order, and a waiting request is withdrawn`, async () => {
    const app = await create("shop", "--schedules=report --singletons=poll");
    const { run } = app;
    await using client = app.client;
    const days: number[] = [];
    let gate = Promise.resolve();
    await using schedule = startSchedule(
      client,
      "report",
      "0 3 1-3 1 *",
      async ({ scheduledAt }) => {
        days.push(scheduledAt.getUTCDate());
        await gate;
        assert.notEqual(days.length, 2);
      },
      { timeZone: "Europe/Berlin" },
    );
    schedule.on("failure", () => undefined);
    await waitFor("the record", async () => (await new JobHandle(client, "report").inspect())?.pattern !== undefined);

    const range = "job run report --from=2020-01-01T00:00Z --to=2020-01-04T00:00Z";
    assert.match(
      await run(range),
      /^1 This runs 3 slots from 2020-01-01T02:00:00Z to 2020-01-03T02:00:00Z.*add --yes/s,
    );
    for (const flags of [
      "--at=2020-01-01",
      "--at=2020-02-30T03:00Z",
      "--at=",
      "--from=2020-01-01T00:00Z",
      "--timeout=1s",
    ])
      assert.match(await run(`job run report ${flags}`), /^128 /);
    assert.match(await run("job run report --at=2020-01-01T03:00Z"), /the next one is 2020-01-02T02:00/);
    assert.deepEqual(days, []);
    assert.match(
      await run(`${range} --yes --wait`),
      /^1 .*2020-01-02T02:00:00Z: failed AssertionError.* \(pid \d+\) at .*2 done, 1 failed/s,
    );
    assert.match(await run("job run report --at=2020-01-02T03:00+01:00 --wait"), /^0 .*1 done, 0 failed/s);
    assert.deepEqual(days, [1, 2, 3, 2]);

    const { promise, resolve } = Promise.withResolvers<void>();
    gate = promise;
    try {
      assert.match(await run(`${range} --yes`), /^0 Requested 3 slots/);
      await waitFor("the first run", () => days.length === 5);
      assert.match(await run("job run report --wait --timeout=2s"), /^9 .*may still run/s);
      assert.match(
        await run("job pause report"),
        /^0 These requests are waiting.*\nID \d+, 2 slots from 2020-01-02.*\nID \d+, a run/,
      );
      const refusal = await run("job withdraw report");
      assert.match(refusal, /^1 .*pass --id or --all/);
      const byId = `job withdraw report --id=${/ID (\d+)/.exec(refusal)![1]}`;
      assert.match(await run(byId), /^0 Withdrawn/);
      assert.match(await run(byId), /^1 .*no such request is waiting/);
      assert.match(await run("job withdraw report"), /^0 Withdrawn/);
    } finally {
      resolve();
    }
    assert.match(await run("job run report --at=2020-01-03T02:00Z --wait"), /^0 /);
    assert.deepEqual(days.slice(4), [1, 3]);

    await using poll = startSingleton(client, "poll", () => assert.fail(), { restartDelay: "1m" });
    poll.on("failure", () => undefined);
    await waitFor("the restart", async () =>
      /State: +restarting\nFailed: +on \S+ \(pid \d+\) at 20.*\nBackoff: /.test(await run("job show poll")),
    );
  });

  test(`${title}: the author is the user of the credentials, whatever name is added`, async () => {
    const app = await create("ci", "--schedules=mail --config-releases=releases/shop");
    const { run, root } = app;
    await using client = app.client;
    await using _schedule = startSchedule(client, "mail", "0 0 29 2 *", () => undefined);
    await waitFor("the record", async () => (await new JobHandle(client, "mail").inspect())?.pattern !== undefined);
    assert.match(await run("config publish releases/shop - --create", '{"port":1}'), /^0 /);
    assert.match(await run("config publish releases/shop - --author=root", '{"port":2}'), /^0 /);
    assert.match(await run("job run mail --by=root --wait"), /^0 /);
    assert.match(await run("job pause mail --by=root"), /^0 /);
    const authors = async () =>
      `${await run("config history releases/shop")}${await run("job show mail")}`.match(
        /staging\/ci[^│\n]*?(?= +│| at )/g,
      );
    const expected = (user: string) => [`${user} as root`, user, `${user} as root`, `${user} as root`];
    const isEtcd = /etcd/i.test(title);
    assert.deepEqual(await authors(), expected(isEtcd ? "staging/ci (stated)" : "staging/ci"));
    await root.kv.compact((await root.kv.put("other", "")).revision);
    assert.deepEqual(await authors(), expected("staging/ci (stated)"));

    // A record that lies about its user.
    const forged = { user: "root", isUserVerified: true, by: "root", author: "root", version: 3, state: "released" };
    await client.kv.delete("mail//job/control/pause");
    for (const key of ["mail//job/control/pause", "releases/shop/history/0000000003"])
      await client.kv.put(key, JSON.stringify(forged));
    const shown = isEtcd ? "root (stated)" : "staging/ci as root";
    assert((await run("job show mail")).includes(`Paused:    by ${shown}\n`));
    assert((await run("config history releases/shop --limit=1")).includes(shown));
  });
}
