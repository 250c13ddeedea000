// Prefix quotas and `top` in a cluster of real members and against etcd.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { HistoryDefinition } from "../../../proto/gen/quoratepb/history.ts";
import { QuotaDefinition } from "../../../proto/gen/quoratepb/quota.ts";
import { connect } from "../../../sdk/index.ts";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { type OpenMember, startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { fill } from "../../support/fill.ts";
import { iterations } from "../../support/iterations.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { targets } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { startProxy } from "../../tools/proxy/support.ts";

const run = (url: string, args: string) => runInProcess([`--endpoints=${url}`, ...args.split(" ")]);

async function json(url: string, args: string) {
  const { status, stdout, stderr } = await run(url, args);
  assert.equal(status, 0, stderr);
  return JSON.parse(stdout.toString());
}

async function start(spec: MemberSpec, state = "new"): Promise<OpenMember> {
  const flags = [...memberFlags(spec), `--initial-cluster-state=${state}`, "--strict-reconfig-check=false"];
  const resolved = await resolveConfig(flags, {});
  assert(resolved.kind === "config");
  const onFailed = (error: unknown): void => assert.fail(String(error));
  return (await startMember(resolved.config.member, { logger: silentLogger, onFailed })) as OpenMember;
}

test("all members enforce a quota on a large prefix, also after a restart and a Raft snapshot", async (t) => {
  const keys = iterations(5000, 1_000_000);
  const specs = await planMembers(tempDir(t), 3);
  const initialCluster = specs[0].initialCluster.replace(/,m3=.*/, "");
  const founders = specs.slice(0, 2).map((spec) => ({ ...spec, initialCluster }));
  const members = await Promise.all(founders.map((spec) => start(spec)));
  try {
    const url = specs[0].clientUrl;
    await using client = await connect({ endpoints: url, requestTimeout: "60s" });
    await Promise.all([0, 1, 2, 3].map((part) => fill(client, `big/${part}/`, keys / 4)));

    // No member is asked to count, as if the one that received the request had failed.
    const { replica } = members[0]!;
    const limits = { kind: "quota-set", prefix: "big/", maxKeys: 2 * keys, maxBytes: 0 } as const;
    await replica.proposeInternal(limits, systemUser);
    await replica.proposeInternal({ kind: "quota-count", prefix: "big/", maxKeys: 100 }, systemUser);
    await members[1]!.close();
    members[1] = await start(founders[1]!);
    let [written, slowestMs] = [0, 0];
    const countStartMs = performance.now();
    await waitFor(
      "the leader has counted the keys",
      async () => {
        const startMs = performance.now();
        await client.kv.put(`big/${written % 4}/new${written++}`, "");
        slowestMs = Math.max(slowestMs, performance.now() - startMs);
        return replica.machine.quotas.get("big/")?.countFrom === undefined;
      },
      600_000,
      50,
    );
    t.diagnostic(
      `${keys} keys counted after ${Math.round(performance.now() - countStartMs)} ms; slowest put ${Math.round(slowestMs)} ms`,
    );
    const { quotas } = await json(url, `quota set big/ --max-keys=${keys + written}`);
    assert.equal(quotas[0].keys, keys + written);

    await members[1].close();
    members[1] = await start(founders[1]!);
    // A new member receives its state in a snapshot.
    assert.equal((await run(url, `member add m3 --peer-urls=${specs[2]!.peerUrl}`)).status, 0);
    members[2] = await start(specs[2]!, "existing");
    for (const { clientUrl } of specs) {
      await using direct = await connect({ endpoints: clientUrl, requestTimeout: "60s" });
      await assert.rejects(direct.kv.put("big/more", ""), { code: "QUOTA_EXCEEDED" });
      assert.deepEqual((await json(clientUrl, "quota list")).quotas, quotas);
    }
    await client.kv.delete({ prefix: "big/0/" }, { timeout: "600s" });
    await client.kv.put("big/more", "");
    const left = await client.kv.count({ prefix: "big/" });
    for (const { clientUrl } of specs) assert.equal((await json(clientUrl, "quota list")).quotas[0].keys, left);

    await using third = await connect({ endpoints: specs[2]!.clientUrl, requestTimeout: "60s" });
    const writeRate = async (): Promise<number> => (await json(url, "top --clients")).clients[0].writeBytesPerSecond;
    const before = await writeRate();
    for (let n = 0; n < iterations(3, 100); n++) await third.kv.put("other", "x".repeat(1_000_000));
    assert((await writeRate()) > before, "top omits the writes through another member");

    await members[2].close();
    await waitFor(
      "top reports the stopped member",
      async () => {
        // The short timeout may also expire for a running member.
        const { status, stdout } = await run(url, "top --clients --dial-timeout=300ms");
        return status === 1 && /"missingMembers": \[\s+"m3"\s+\]/.test(stdout.toString());
      },
      120_000,
    );
  } finally {
    await Promise.all(members.map((member) => member.close()));
  }
});

test("a proxy with a namespace does not reveal the keys outside it", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const url = member.clientUrls[0]!;
  for (const key of ["inside/a/1", "outside/1"]) await run(url, `put ${key} v`);
  const proxy = await startProxy(t, url, { namespace: Buffer.from("inside/") });
  assert.deepEqual((await json(proxy.url, "top")).prefixes, [{ prefix: "a/", keys: 1, bytes: 4 }]);
  await using client = await connect({ endpoints: proxy.url });
  for (const { fullName, methods } of [QuotaDefinition, HistoryDefinition]) {
    for (const { name } of Object.values(methods)) {
      const call = client.raw.forward(`/${fullName}/${name}`, new Uint8Array(), { metadata: {}, timeoutMs: 30_000 });
      await assert.rejects(call, { status: 12 }, name);
    }
  }
});

for (const target of targets().filter(({ name }) => name === "etcd")) {
  test("on etcd, top scans the keys and the quota commands explain what they need", async () => {
    await using server = await target.start();
    await using client = await connect({ endpoints: server.endpoint });
    await fill(client, "a/x/", 300);
    await client.kv.put("b/1", "v".repeat(5000));
    assert.deepEqual((await json(server.endpoint, "top")).prefixes, [
      { prefix: "b/", keys: 1, bytes: 5003 },
      { prefix: "a/", keys: 300, bytes: 300 * 4 + 790 },
    ]);
    for (const args of ["quota list", "top --clients"])
      assert.match((await run(server.endpoint, args)).stderr, /the server is not Quorate/);
  });
}
