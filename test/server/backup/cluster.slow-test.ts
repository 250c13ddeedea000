// Restores three members from one snapshot into separate data directories.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import type { RunningMember } from "../../../server/server.ts";
import { quorate } from "../../robustness/disaster/local-site.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { longOnly } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { restoreInto } from "./restored.ts";

test("three members restored from one snapshot are one cluster, with its keys, history and leases", async (t) => {
  const dir = tempDir(t);
  const path = join(dir, "snapshot.db");
  let last: bigint;
  {
    await using member = await startLocalMember(join(dir, "before"));
    await using client = await connect({ endpoints: member.clientUrls[0]! });
    const lease = await client.lease.grant({ ttl: "10m" });
    await client.kv.put("leased", "yes", { leaseId: lease.id });
    await client.kv.put("k", "old");
    last = (await client.kv.put("k", "new")).header.revision;
    const chunks: Uint8Array[] = [];
    for await (const { blob } of client.maintenance.snapshot()) chunks.push(blob);
    writeFileSync(path, Buffer.concat(chunks));
  }

  const ports = await freePorts(3);
  const members = ports.map((port, index) => ({ name: `m${index + 1}`, peerUrls: [`http://127.0.0.1:${port}`] }));
  const initialCluster = members.map(({ name, peerUrls }) => `${name}=${peerUrls[0]}`).join(",");
  const started: RunningMember[] = [];
  t.after(() => Promise.all(started.map((member) => member.close())));
  await Promise.all(
    members.map(async ({ name, peerUrls }) => {
      const dataDir = join(dir, name);
      const member = {
        name,
        dataDir,
        initialCluster: members,
        initialClusterToken: "restored",
        initialAdvertisePeerUrls: peerUrls,
        walDir: undefined,
      };
      await restoreInto(dataDir, path, { member });
      const flags = ["--name", name, "--listen-peer-urls", peerUrls[0]!, "--initial-advertise-peer-urls", peerUrls[0]!];
      const cluster = ["--initial-cluster", initialCluster, "--initial-cluster-token", "restored"];
      started.push(await startLocalMember(dataDir, undefined, [...flags, ...cluster]));
    }),
  );

  const clients = await Promise.all(started.map(({ clientUrls }) => connect({ endpoints: clientUrls[0]! })));
  t.after(() => Promise.all(clients.map((client) => client.close())));
  const [one, other] = clients as [(typeof clients)[0], (typeof clients)[0]];
  assert.equal((await one.cluster.list()).members.length, 3);
  for (const client of clients) {
    assert.equal((await client.kv.get("k"))?.value, "new");
    assert.equal((await client.kv.get("k", { revision: last - 1n }))?.value, "old");
  }
  const leaseId = (await one.kv.get("leased"))?.leaseId;
  assert(leaseId !== undefined && leaseId !== 0n);
  await one.kv.put("k", "by the first");
  assert.equal((await other.kv.get("k"))?.value, "by the first");
  await other.lease.revoke(leaseId);
  assert.equal(await one.kv.get("leased"), undefined);
});

test(
  "three members are restored at their old addresses, one after another, with the printed bump",
  longOnly,
  async (t) => {
    const dir = tempDir(t);
    const path = join(dir, "snapshot.db");
    const url = (port: number | undefined): string => `http://127.0.0.1:${port}`;
    const ports = await freePorts(6);
    const initialCluster = [0, 1, 2].map((index) => `m${index}=${url(ports[index])}`).join();
    const identityOf = (index: number): string[] => [
      ...[`--name=m${index}`, `--initial-cluster=${initialCluster}`],
      `--initial-advertise-peer-urls=${url(ports[index])}`,
    ];
    const running: Promise<RunningMember>[] = [];
    const start = (index: number, name: string): void => {
      const urls = [`--listen-peer-urls=${url(ports[index])}`, `--listen-client-urls=${url(ports[3 + index])}`];
      running.push(startLocalMember(join(dir, `${name}-${index}`), undefined, [...identityOf(index), ...urls]));
    };
    const stop = () => Promise.all(running.splice(0).map(async (member) => (await member).close()));
    t.after(stop);
    for (const index of [0, 1, 2]) start(index, "old");
    await Promise.all(running);
    await using client = await connect({
      endpoints: ports.slice(3).map(url),
      connectTimeout: "1m",
      requestTimeout: "1m",
    });
    await client.kv.put("k", "saved");
    // A linearizable read, so that this member has applied the write.
    await quorate("get", "k", `--endpoints=${url(ports[3])}`);
    await quorate("snapshot", "save", path, `--endpoints=${url(ports[3])}`);
    const { revision } = await client.kv.put("k", "undone");
    await stop();

    const restore = (index: number) => [
      "snapshot",
      "restore",
      path,
      `--data-dir=${join(dir, `new-${index}`)}`,
      ...identityOf(index),
    ];
    const flags = /--bump-revision=\d+ --mark-compacted/.exec((await runInProcess(restore(0))).stderr)![0].split(" ");
    for (const index of [0, 1, 2]) {
      assert.doesNotMatch(await quorate(...restore(index), ...flags, "--max-session-ttl=1s"), /still running/);
      start(index, "new");
    }
    await Promise.all(running);
    assert.equal((await client.kv.get("k"))?.value, "saved");
    assert((await client.kv.put("k", "new")).revision > revision);
  },
);
