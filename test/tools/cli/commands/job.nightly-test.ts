// Operates a failing schedule as its own application's user, and takes a lock with a limit on the wait.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { JobHandle, Mutex, startSchedule, startSingleton } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { appClusters, connectWith } from "../app/app-cluster.ts";
import { runInProcess } from "../run-program.ts";

for (const target of targets()) {
  test(`${target.name}: a failing schedule is found, paused, fixed, run, resumed and retired`, async () => {
    await using server = await target.start();
    await using root = await connect(server.endpoint);
    const { users, roles } = root.auth;
    await users.add("root", "secret");
    await users.grantRole("root", "root");
    await users.add("shop", "secret");
    await roles.add("shop");
    // What `app create --values jobs/report` grants.
    for (const keys of ["prod/jobs/report", { prefix: "prod/jobs/report/" }])
      await roles.grantPermission("shop", "readwrite", keys);
    await users.grantRole("shop", "shop");
    await root.auth.enable();
    const credentials = { username: "shop", password: "secret" };
    await using worker = await connect({ endpoints: server.endpoint, credentials, namespace: "prod/" });
    const run = async (command: string, user = "shop"): Promise<string> => {
      const flags = [`--endpoints=${server.endpoint}`, `--user=${user}:secret`, "--write-out=simple"];
      const { stdout, stderr } = await runInProcess([
        ...command.split(" "),
        ...flags,
        ...(command === "doctor" ? [] : ["--namespace=prod/"]),
      ]);
      return `${stdout}${stderr}`;
    };
    const deploy = (body: () => void) =>
      startSchedule(worker, "jobs/report", "* * * * * *", body).on("failure", () => undefined);

    const broken = deploy(() => assert.fail("password=hunter2"));
    await waitFor("repeated failures", async () =>
      /failed AssertionError ERR_ASSERTION \(\d+ in a row\)/.test(await run("job list", "root")),
    );
    assert.match(await run("doctor", "root"), /runs of job prod\/jobs\/report have failed/);
    assert.match(await run("job pause jobs/report --reason=bad\u001b[2Jdata"), /^Paused job/);
    await broken.close();
    let runs = 0;
    const fixed = deploy(() => void runs++);
    await waitFor("the request is accepted", async () =>
      /^Requested a run/.test(await run("job run jobs/report --reason=verify")),
    );
    await waitFor("its result", async () => /done.*shop.*verify/.test(await run("job show jobs/report")));
    const shown = await run("job show jobs/report");
    assert.match(shown, /State: +paused\nPaused: +by shop( \(stated\))? at \S+: bad\S+data\nLeader: /);
    assert.deepEqual([runs, shown.includes("hunter2"), shown.includes("\u001b")], [1, false, false]);
    assert.match(await run("job resume jobs/report"), /^Resumed job/);
    await waitFor("the next slot", () => runs > 1);

    assert.match(
      await run("job delete jobs/report"),
      /failed to delete job jobs\/report: the instance on .* still runs it/,
    );
    await fixed.close();
    assert.match(await run("job list", "root"), /no instance/);
    assert.match(await run("job delete jobs/report"), /^Deleted job/);
    assert.match(await run("job show jobs/report"), /failed to show job jobs\/report: there is none/);
  });

  test(`${target.name}: lock --wait-timeout exits with 75 while the lock is held`, async () => {
    await using server = await target.start();
    await using client = await connect(server.endpoint);
    const lock = async (wait: string) =>
      (
        await runInProcess([
          `--endpoints=${server.endpoint}`,
          "lock",
          `--wait-timeout=${wait}`,
          "cron",
          "--",
          process.execPath,
          "-e",
          "process.exit(3)",
        ])
      ).status;
    const held = await new Mutex(client, "cron").acquire();
    assert.deepEqual([await lock("0"), await lock("50ms"), await lock("-1s")], [75, 75, 128]);
    assert.equal(await client.kv.count({ prefix: "cron/" }), 1);
    await held.release();
    assert.deepEqual([await lock("0"), await lock("1m")], [3, 3]);
  });
}

for (const [title, getCluster] of appClusters()) {
  test(`${title}: an application lists its own jobs, and deletes none in part`, async () => {
    const cluster = await getCluster();
    const create = async (app: string, flags: string) => {
      const file = join(cluster.dir, `${app}.json`);
      await cluster.must(`app create ${app} --namespace=prod/ ${flags} --yes --output=${file}`);
      return { file, run: (line: string) => runInProcess(line.split(" "), { env: { QUORATECTL_CONTEXT: file } }) };
    };
    const shop = await create("shop", "--values=jobs/report --locks=jobs/poll");
    await using worker = await connectWith(shop.file);
    const report = startSchedule(worker, "jobs/report", "0 0 29 2 *", () => undefined);
    await using poll = startSingleton(worker, "jobs/poll", ({ signal }) => once(signal, "abort"));
    await using _other = startSchedule(cluster.root, "prod/jobs/reporting", "0 0 29 2 *", () => undefined);
    await waitFor(
      "both jobs",
      async () =>
        poll.state === "running" && (await new JobHandle(worker, "jobs/report").inspect())?.pattern !== undefined,
    );
    await report.close();
    const listed = async (line: string): Promise<readonly string[]> => {
      const { status, stdout, stderr } = await shop.run(line);
      assert.equal(status, 0, stderr);
      assert.match(stderr, /only the jobs that user \S*shop may read/);
      return JSON.parse(stdout.toString()).map(({ name }: { readonly name: string }) => name);
    };
    assert.deepEqual(await listed("job list"), ["jobs/poll", "jobs/report"]);
    assert.deepEqual(await listed("job list jobs/r"), ["jobs/report"]);

    const partial = await create("partial", "--locks=jobs/report");
    assert.match((await partial.run("job delete jobs/report")).stderr, /permission denied/);
    assert.equal((await shop.run("job delete jobs/report")).status, 0);
    assert.equal(await cluster.root.kv.get("prod/jobs/report"), undefined);
  });
}
