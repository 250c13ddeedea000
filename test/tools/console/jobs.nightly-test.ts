// The console's API for jobs and dead letters: steering, permissions and read-only mode.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, startSchedule } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { JobDetail, JobList } from "../../../tools/console/shared/jobs.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

for (const target of targets()) {
  test(`${target.name}: only a user who may write steers a job and retries dead letters`, async () => {
    await using member = await target.start({ args: ["--bcrypt-cost=4"] });
    const [endpoints, password] = [member.endpoint, "password"];
    await using admin = await connect(endpoints);
    for (const user of ["root", "ann", "viewer"]) {
      await admin.auth.roles.add(user);
      await admin.auth.users.add(user, password);
      await admin.auth.users.grantRole(user, user);
    }
    await admin.auth.roles.grantPermission("ann", "readwrite", { prefix: "shop/" });
    await admin.auth.roles.grantPermission("viewer", "read", { prefix: "shop/" });
    await admin.auth.enable();
    await using client = await connect({ endpoints, credentials: { username: "ann", password } });
    const name = "shop/report";
    await using _schedule = startSchedule(client, name, "0 3 1 1 *", () => undefined);
    const queue = new Queue(client, "shop/mails", { retry: { maxAttempts: 1 } });
    await queue.add("hello");
    const consumer = queue.consume(() => Promise.reject(new Error("no route"))).on("warning", () => {});
    await waitFor("the item is a dead letter", async () => (await queue.inspect()).deadLetters === 1);
    await consumer.close();

    await using server = await startConsole({ endpoints });
    await using readOnly = await startConsole({ endpoints, canWrite: false });
    const logIn = async (user: string, console = server) => {
      const { cookie } = await callApi(console, "/login", { body: { name: user, password } });
      return <T>(path: string, body?: object) => callApi<T>(console, path, { body, cookie });
    };
    const [asAnn, asViewer, asReader] = [await logIn("ann"), await logIn("viewer"), await logIn("ann", readOnly)];
    const detail = async () => (await asViewer<JobDetail>(`/jobs/detail?name=${name}`)).body.job;
    await waitFor("the schedule has started", async () => (await detail())?.nextRunAt !== undefined);
    const { jobs, isHidden } = (await asViewer<JobList>("/jobs")).body;
    assert.deepEqual([jobs.map((job) => job.name), isHidden], [[name], true]);

    const mails = (await asViewer<object>("/queues/status?name=shop/mails")).body;
    for (const call of [asViewer, asReader]) {
      for (const action of ["run", "pause"]) assert.equal((await call("/jobs/order", { name, action })).status, 403);
      for (const action of ["retry", "discard", "pause"])
        assert.equal((await call(`/queues/${action}`, mails)).status, 403);
    }
    const order = async (action: string) => (await asAnn("/jobs/order", { name, action })).body;
    assert.deepEqual([await order("pause"), await order("pause")], [{ isChanged: true }, { isChanged: false }]);
    const ann = target.name === "etcd" ? "ann (stated)" : "ann";
    assert.equal((await detail())?.pause?.by, ann);
    assert.deepEqual(await order("run"), { isChanged: true });
    await waitFor("the requested run has ended", async () => (await detail())?.results[0]?.requestedBy === ann);
    assert.deepEqual(await order("resume"), { isChanged: true });
    assert.equal((await detail())?.pause, undefined);
    assert.deepEqual((await asAnn("/queues/retry", mails)).body, { changed: 1 });
  });
}
