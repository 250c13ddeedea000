// Stalled HTTP watchers that start at different revisions share few events, and must still stay within the budget.
import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { memberNames, planCluster, withoutBackups } from "../../support/members.ts";
import { createMember } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { assertWithinBudget, budgetBytes, clientOf } from "./limited-member.ts";
import { linuxOnly } from "./process-usage.ts";

const watchers = 600;

async function stallReplays(t: TestContext, values: number, valueBytes: number): Promise<void> {
  const dir = tempDir(t);
  // The kernel buffers megabytes for a TCP connection, which the member would first have to fill.
  const path = join(dir, "socket");
  const plan = (await planCluster(memberNames(1)))[0]!;
  const spec = { ...plan, dataDir: join(dir, "data"), listenClientUrl: `${plan.clientUrl},unix://${path}` };
  await using member = createMember(spec, { args: withoutBackups([`--memory-budget-bytes=${budgetBytes}`]) });
  await member.start();
  await using client = await clientOf(member);
  for (let i = 0; i < values; i++) await client.kv.put(`k/${i}`, "v".repeat(valueBytes));
  using sockets = new DisposableStack();
  await assertWithinBudget(t, [member], client, async () => {
    for (let i = 0; i < watchers; i++) {
      const create_request = { key: btoa("k/"), range_end: btoa("k0"), start_revision: 2 + (i % (values / 2)) };
      const body = JSON.stringify({ create_request });
      const socket = sockets.adopt(connect(path), (open) => open.destroy());
      // The member drops some of these clients.
      socket.on("error", () => undefined);
      socket.write(`POST /v3/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
      await once(socket, "readable");
    }
  });
}

test("stalled replays of values that fit in one chunk", linuxOnly, (t) => stallReplays(t, 400, 40_000));

test("stalled replays of large values", linuxOnly, (t) => stallReplays(t, 60, 1_200_000));
