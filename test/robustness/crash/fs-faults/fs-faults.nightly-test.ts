// Whichever file-system call of a storage operation fails, the member restarts with every acknowledged write.
import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isSegmentName, segmentName } from "../../../../server/core/wal/segment.ts";
import { identityFlags, type MemberSpec, planMembers } from "../../../support/members.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { mustRun } from "../../../support/process.ts";
import { requires } from "../../../support/requirements.ts";
import { createMember } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import type { Wire } from "../../../support/wire.ts";
import { type Scenario, sweepFaults } from "./sweep.ts";
import { AcknowledgedWrites, shortWalRetention as args, withWire } from "./writes.ts";

const cli = (cliArgs: readonly string[], env = {}) =>
  mustRun(process.execPath, [quorateProgram, ...cliArgs], { env: { ...process.env, ...env } });

async function restartAndVerify(spec: MemberSpec, writes: AcknowledgedWrites): Promise<void> {
  await using member = createMember(spec);
  await assert.doesNotReject(member.start());
  await writes.verify(member.endpoint);
  // A member that installs a snapshot serves requests while it deletes the previous store.
  await waitFor("obsolete stores are removed", () => readdirSync(join(spec.dataDir, "member", "store")).length === 1);
}

/** Runs `operation` on one member, then writes enough to rotate the WAL and release its first segment. */
async function singleMember(
  dir: string,
  operation?: (wire: Wire) => Promise<unknown>,
): Promise<Omit<Scenario, "first" | "last">> {
  const [spec] = await planMembers(dir, 1);
  const initial = new AcknowledgedWrites();
  await using first = createMember(spec, { args });
  await first.start();
  await initial.write(first.endpoint, 14);
  return {
    faultDir: spec.dataDir,
    async run({ env, attempt }) {
      const writes = new AcknowledgedWrites(initial);
      await using member = createMember(spec, { args, env });
      if (await attempt(() => member.start())) {
        if (operation !== undefined) await attempt(() => withWire(member.endpoint, operation));
        await attempt(() => writes.write(member.endpoint, 3));
      }
      await member.stop();
      await restartAndVerify(spec, writes);
    },
  };
}

test("defragmentation survives file-system faults", requires("cc"), (t) =>
  sweepFaults(t, async (dir) => ({
    ...(await singleMember(dir, ({ maintenance }) => maintenance.defragment({}))),
    first: /^mkdir .*gen-#\.tmp/,
    last: /^rmdir .*gen-#/,
  })),
);

test("WAL rotation survives file-system faults", requires("cc"), (t) =>
  sweepFaults(t, async (dir) => ({ ...(await singleMember(dir)), first: /spare\.tmp/, last: /^fsync .*\/log$/ })),
);

test("snapshot installation survives file-system faults", requires("cc"), (t) =>
  sweepFaults(t, async (dir) => {
    const [voter, learner] = (await planMembers(dir, 2)) as [MemberSpec, MemberSpec];
    const createLeader = () => createMember({ ...voter, initialCluster: `m1=${voter.peerUrl}` }, { args });
    const writes = new AcknowledgedWrites();
    await using first = createLeader();
    await first.start();
    await cli(["member", "add", "m2", "--learner", `--peer-urls=${learner.peerUrl}`, `--endpoints=${voter.clientUrl}`]);
    await using joining = createMember(learner, { args: ["--initial-cluster-state=existing"] });
    await joining.start();
    await joining.stop();
    await writes.write(first.endpoint, 18);
    const oldestSegment = () => readdirSync(join(voter.dataDir, "member", "log")).find(isSegmentName);
    await waitFor(
      "the leader has released the entries that the learner lacks",
      () => oldestSegment() !== segmentName(1),
    );
    return {
      faultDir: learner.dataDir,
      first: /received-/,
      last: /^unlink .*received-/,
      async run({ env, attempt }) {
        await using leader = createLeader();
        await using member = createMember(learner, { args, env });
        await Promise.all([leader.start(), attempt(() => member.start())]);
        await member.stop();
        await restartAndVerify(learner, writes);
      },
    };
  }),
);

test("restore survives file-system faults", requires("cc"), (t) =>
  sweepFaults(t, async (dir) => {
    const [spec] = await planMembers(dir, 1);
    const snapshot = join(dir, "snapshot.db");
    const writes = new AcknowledgedWrites();
    await using source = createMember(spec);
    await source.start();
    await writes.write(source.endpoint, 4);
    await cli(["snapshot", "save", snapshot, `--endpoints=${source.endpoint}`]);
    await source.stop();
    // The data directory stays, like the mount point of a volume.
    rmSync(join(spec.dataDir, "member"), { recursive: true });
    const restore = ["snapshot", "restore", snapshot, ...identityFlags(spec), "--max-session-ttl=0s"];
    return {
      faultDir: spec.dataDir,
      first: /^mkdir/,
      last: /^fsync/,
      async run({ env, attempt }) {
        const isRestored = await attempt(() => cli(restore, env));
        // A restore that reports a failure can be repeated. Only one that is killed may have committed.
        const wasKilledAfterCommit = env["FAULT_ERRNO"] === "0" && existsSync(join(spec.dataDir, "member"));
        if (!isRestored && !wasKilledAfterCommit) await cli(restore);
        await restartAndVerify(spec, writes);
      },
    };
  }),
);
