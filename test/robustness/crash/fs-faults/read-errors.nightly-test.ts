// Reads of the store fail with EIO on all members for a while. Afterwards, writes resume without an operator.
import assert from "node:assert/strict";
import { realpathSync, rmSync, writeFileSync } from "node:fs";
import { constants, devNull } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { planMembers } from "../../../support/members.ts";
import { requires } from "../../../support/requirements.ts";
import { createMember } from "../../../support/server-under-test.ts";
import { succeeds } from "../../../support/succeeds.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { buildInjector } from "./sweep.ts";

const keys = Array.from({ length: 500 }, (_, index) => `key-${index}`);
/** Stored in overflow pages, which are not cached. */
const value = "v".repeat(5000);

const failingReads = (dir: string, switchFile: string) => ({
  LD_PRELOAD: buildInjector(dir),
  UV_USE_IO_URING: "0",
  FAULT_TRACE: devNull,
  FAULT_CALL: "read /member/store/gen-#/data.mdb",
  FAULT_OCCURRENCE: "0",
  FAULT_WHILE: switchFile,
  FAULT_ERRNO: String(constants.errno.EIO),
});

const post = (endpoint: string, path: string, body: object = {}): Promise<Response> =>
  fetch(`${endpoint}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });

for (const [size, until] of [
  [1, "failed to disarm the CORRUPT alarm"],
  [2, "alarm raised"],
  [3, "alarm raised"],
  // A write that fails to read a page stops each member, and leaves no leader for a repair.
  [3, "waiting to repair"],
] as const) {
  test(`writes resume after EIO on all of ${size} members that lasts until "${until}"`, requires("cc"), async (t) => {
    const dir = realpathSync(tempDir(t));
    const switchFile = join(dir, "failing");
    const env = failingReads(dir, switchFile);
    const specs = await planMembers(dir, size);
    const members = specs.map((spec) => createMember(spec, { env: { ...env, FAULT_DIR: spec.dataDir } }));
    try {
      await Promise.all(members.map((member) => member.start()));
      const endpoints = members.map(({ endpoint }) => endpoint);
      await using client = await connect({ endpoints });
      await Promise.all(keys.map((key) => client.kv.put(key, value)));
      const readOn = async (endpoint: string): Promise<void> => {
        // A member that has stopped for its repair refuses the connection.
        await post(endpoint, "kv/range", { key: btoa("key-"), range_end: btoa("key."), serializable: true }).then(
          (response) => response.arrayBuffer(),
          () => undefined,
        );
      };
      // Defragmentation flushes the rows to the file.
      for (const endpoint of endpoints) assert((await post(endpoint, "maintenance/defragment")).ok);

      writeFileSync(switchFile, "");
      let writeCount = 0;
      const hasLasted = async (): Promise<boolean> => {
        const count = members.filter(({ log }) => log.includes(until)).length;
        if (until !== "waiting to repair") await Promise.all(endpoints.map(readOn));
        else await succeeds(client.kv.put(`key-${writeCount++}-new`, "", { timeout: 1000 }));
        return count > (until === "waiting to repair" ? 1 : 0);
      };
      await waitFor(until, hasLasted, 60_000, 100);
      rmSync(switchFile);

      const isHealed = async (): Promise<boolean> =>
        (await succeeds(client.kv.put("after", "value"))) && (await client.maintenance.alarms()).alarms.length === 0;
      await waitFor("writes resume", isHealed, 90_000, 250);
      let count = 0;
      for await (const found of client.kv.scan({ prefix: "key-" })) count += Number(found.value === value);
      assert.equal(count, keys.length);
    } catch (error) {
      for (const { log } of members) t.diagnostic(log.slice(-4000));
      throw error;
    } finally {
      await Promise.all(members.map((member) => member.dispose()));
    }
  });
}

// Otherwise it would leave before the examination of a large store has ended, and would never be repaired.
test("a member with a bad sector within a large value keeps waiting for its repair", requires("cc"), async (t) => {
  const dir = realpathSync(tempDir(t));
  const [switchFile, badText] = [join(dir, "failing"), "a bad sector"];
  const specs = await planMembers(dir, 3);
  const env = { ...failingReads(dir, switchFile), FAULT_BAD_TEXT: badText, FAULT_DIR: specs[0].dataDir };
  const members = specs.map((spec) => createMember(spec, { env, args: ["--max-learners=1"] }));
  const damaged = members[0]!;
  try {
    await Promise.all(members.map((member) => member.start()));
    await using client = await connect({ endpoints: [damaged.endpoint] });
    await client.kv.put("key", `${value}${badText}${value}`);
    assert((await post(damaged.endpoint, "maintenance/defragment")).ok);
    // A learner at the limit delays the grant.
    const learner = { peerURLs: ["http://127.0.0.1:1"], isLearner: true };
    const isAdded = async (): Promise<boolean> => (await post(damaged.endpoint, "cluster/member/add", learner)).ok;
    await waitFor("the learner is added", isAdded, 60_000, 250);

    writeFileSync(switchFile, "");
    await succeeds(client.kv.get("key", { timeout: 1000 }));
    const verdict = (): string | undefined => /failed to verify the store|readable again/.exec(damaged.log)?.[0];
    await waitFor("the store is read again", () => verdict() !== undefined, 60_000, 100);
    assert.equal(verdict(), "failed to verify the store");
  } finally {
    await Promise.all(members.map((member) => member.dispose()));
  }
});
