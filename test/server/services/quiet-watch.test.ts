// A real member compacts by itself and restarts, and watches resume below its compact revision.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { firstEventOf, untilCompacted } from "../../support/resume-watch.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { startProxy } from "../../tools/proxy/support.ts";

for (const flag of ["--history-retention=1s", "--auto-compaction-retention=1s"]) {
  test(`with ${flag}, only the watches that have missed an event are cancelled`, async (t) => {
    await using member = await quorateTarget().start({ args: [flag] });
    await using client = await connect(member.endpoint);
    const prefixes = ["quiet/", "written/", "deleted/", "expired/"];
    const lease = await client.lease.grant({ ttl: "1h" });
    for (const prefix of prefixes)
      await client.kv.put(`${prefix}a`, "", prefix === "expired/" ? { leaseId: lease.id } : {});
    const start = (await client.kv.put("other", "")).revision;
    await client.kv.put("written/a", "");
    await client.kv.delete("deleted/a");
    await client.lease.revoke(lease.id);
    const afterChanges = (await client.kv.put("other", "")).revision;
    await client.kv.put("other", "");
    await untilCompacted(member.endpoint, afterChanges);
    await member.restart();
    const proxy = await startProxy(t, member.endpoint);

    // These watches share upstream watches, of which some are cancelled.
    const resumeAll = (endpoint: string): Promise<string[]> =>
      Promise.all(
        [start, afterChanges].flatMap((from) => prefixes.map((prefix) => firstEventOf(endpoint, prefix, from))),
      );
    const resumed = Promise.all([member.endpoint, proxy.url].map(resumeAll));
    for (const prefix of prefixes) await client.kv.put(`${prefix}b`, "");
    const expected = ["quiet/b", "compacted", "compacted", "compacted", ...prefixes.map((prefix) => `${prefix}b`)];
    assert.deepEqual(await resumed, [expected, expected]);

    const { revision } = await client.kv.put("other", "");
    await client.kv.compact((await client.kv.put("other", "")).revision);
    assert.equal(await firstEventOf(member.endpoint, "quiet/", revision), "compacted");
  });
}
