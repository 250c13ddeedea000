// Revision metadata on real members: through every API, under RBAC, with wrong clocks, and in the CLI.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { HistoryDefinition } from "../../../proto/gen/quoratepb/history.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { type OpenMember, startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { readAttributions } from "../../../tools/diagnostics/attribution.ts";
import type { Attribution, KeyHistory } from "../../../tools/diagnostics/history-types.ts";
import { explain, translate } from "../../../tools/diagnostics/index.ts";
import type { RangeHistory } from "../../../tools/diagnostics/range-history.ts";
import { clientOptions, root, startFixtureMember } from "../../robustness/upgrade/fixture.ts";
import { unpackSchema1 } from "../../robustness/upgrade/schema-1.ts";
import { fill } from "../../support/fill.ts";
import { iterations } from "../../support/iterations.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { targets } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const yearMs = 365 * 86_400_000;
const loopback = /^127\.0\.0\.1:\d+$/;

async function start(t: TestContext, spec: MemberSpec, skewMs = 0, more: readonly string[] = []): Promise<OpenMember> {
  const resolved = await resolveConfig([...memberFlags(spec), "--bcrypt-cost=4", "--enable-v2", ...more], {});
  assert(resolved.kind === "config");
  const clock = { ...systemEnv.clock, wallMs: () => Date.now() + skewMs };
  const options = { logger: silentLogger, onFailed: (error: unknown) => assert.fail(String(error)) };
  const member = await startMemberOn({ ...systemEnv, clock, hasOwnProcess: false }, resolved.config.member, options);
  t.after(() => member.close());
  return member;
}

async function cli(endpoint: string, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await runInProcess([
    "history",
    `--endpoints=${endpoint}`,
    "--command-timeout=5m",
    ...args,
  ]);
  assert.equal(status, 0, stderr);
  return stdout.toString();
}

const { revisionAt: definition } = HistoryDefinition.methods;
const revisionAtMethod = {
  path: "/quoratepb.History/RevisionAt",
  kind: "read",
  request: definition.requestType,
  response: definition.responseType,
} as const;
const revisionAt = async (client: Client, timeMs: number): Promise<bigint> =>
  (await client.raw.call(revisionAtMethod, { timeMs: BigInt(timeMs) })).revision;

test("a cluster with auth attributes revisions", async (t) => {
  const specs = await planMembers(tempDir(t), 3);
  const members = await Promise.all(specs.map((spec, i) => start(t, spec, i === 2 ? yearMs : 0)));
  const urls = specs.map(({ clientUrl }) => clientUrl) as [string, string, string];
  const open = async (username: string, endpoints = urls[0]): Promise<Client> => {
    const client = await connect({ endpoints, requestTimeout: "5m", credentials: { username, password: "pw" } });
    t.after(() => client.close());
    return client;
  };
  {
    await using setup = await connect({ endpoints: urls[0] });
    for (const name of ["root", "alice", "bob"]) {
      await setup.auth.users.add(name, "pw");
      await setup.auth.roles.add(name);
      await setup.auth.users.grantRole(name, name);
      for (const prefix of [`${name}/`, `/v2/keys/${name}/`])
        await setup.auth.roles.grantPermission(name, "readwrite", { prefix });
    }
    await setup.auth.enable();
  }
  const root = await open("root");
  const historyOf = async (key: string, url = urls[0]): Promise<KeyHistory> =>
    JSON.parse(await cli(url, key, "--user=root:pw"));

  await t.test("every member reports the same metadata, in order, although one clock is a year ahead", async () => {
    const clients = await Promise.all(urls.map((url) => open("alice", url)));
    // A member uses its own clock until its peers have reported theirs.
    await waitFor(
      "the fast member is outvoted",
      () => Math.abs(members[2]!.replica.wallMs() - Date.now()) < yearMs / 2,
    );
    for (const client of [...clients, ...clients]) await client.kv.put("alice/k", "v");
    const [first, ...others] = await Promise.all(urls.map((url) => historyOf("alice/k", url)));
    assert.deepEqual(others, [first, first]);
    const records = first!.versions.map(({ attribution }) => attribution as Attribution).reverse();
    assert.deepEqual(
      records.map(({ user }) => user),
      Array(6).fill("alice"),
    );
    for (const { address } of records) assert.match(address ?? "", loopback);
    assert.equal(new Set(records.map(({ address }) => address)).size, 3);
    const times = records.map(({ time }) => Date.parse(time));
    assert.deepEqual(
      times,
      times.toSorted((a, b) => a - b),
    );
    for (const timeMs of times) assert(Math.abs(timeMs - Date.now()) < yearMs / 2);
    assert.equal(await revisionAt(clients[1]!, times[5]!), BigInt(first!.versions[0]!.revision));
    await assert.rejects(revisionAt(clients[1]!, times[0]! - 1), /older than the recorded history/);
  });

  await t.test("the gateway, the v2 API and the lock and election services name their client", async () => {
    const post = async (path: string, body: object, authorization = "") => {
      const response = await fetch(`${urls[1]}/v3/${path}`, {
        method: "POST",
        body: JSON.stringify(body),
        headers: { authorization },
      });
      assert.equal(response.status, 200);
      return (await response.json()) as { token: string; key: string };
    };
    const { token } = await post("auth/authenticate", { name: "alice", password: "pw" });
    const { revision: before } = await root.kv.put("root/mark", "");
    await post("kv/put", { key: btoa("alice/gateway") }, token);
    await post("lock/unlock", { key: (await post("lock/lock", { name: btoa("alice/lock") }, token)).key }, token);
    await post("election/campaign", { name: btoa("alice/election") }, token);
    const headers = { authorization: `Basic ${btoa("alice:pw")}` };
    assert((await fetch(`${urls[1]}/v2/keys/alice/old?value=1`, { method: "PUT", headers })).ok);
    const { changes }: RangeHistory = JSON.parse(await cli(urls[2], "", "--prefix", "--user=root:pw"));
    const made = changes.filter(({ revision }) => revision > before);
    assert.deepEqual(
      made.map(({ attribution }) => attribution?.user),
      Array(5).fill("alice"),
    );
    for (const { attribution } of made) assert.match(attribution?.address ?? "", loopback);
  });

  await t.test("a deletion has its cause, in history and in explain", async () => {
    await using alice = await open("alice");
    const [revoked, expired] = [await alice.lease.grant({ ttl: "1h" }), await alice.lease.grant({ ttl: "1h" })];
    await alice.kv.put("alice/revoked", "v", { leaseId: revoked.id });
    await alice.kv.put(`alice/lock/${revoked.id.toString(16)}`, "", { leaseId: revoked.id });
    assert.match(
      await cli(urls[0], "alice/revoked", "--user=alice:pw", "-w", "table"),
      new RegExp(`see quorate explain lease 0*${revoked.id.toString(16)}`),
    );
    await alice.kv.put(`alice/mutex/${expired.id.toString(16)}`, "", { leaseId: expired.id });
    await root.lease.revoke(revoked.id);
    const { replica } = members.find((member) => member.replica.roleState.role === "leader")!;
    const expiry = { term: replica.roleState.term };
    await replica.proposeInternal({ kind: "lease-revoke", id: expired.id, expiry }, systemUser);
    const table = await cli(urls[0], "alice/revoked", "--user=alice:pw", "-w", "table");
    assert.match(table, /root +│ 127\.0\.0\.1:\d+ │ delete \(lease revoked\).*\n.*alice │.*create +│ v /);
    const textOf = async (name: string, language: "en" | "zh" = "en") =>
      (await explain(alice, "lock", name)).findings.map((finding) => translate(finding, language)).join("\n");
    assert.match(await textOf("alice/lock"), /The lease was revoked by root \(127/);
    assert.match(await textOf("alice/lock", "zh"), /租约由 root/);
    assert.match(await textOf("alice/mutex"), /The lease expired at 20/);
  });

  await t.test("a user learns nothing about the revisions of keys that it cannot read", async () => {
    const bob = await open("bob");
    const own = Number((await bob.kv.put("bob/k", "v")).revision);
    const secret = Number((await root.kv.put("root/secret", "v")).revision);
    await assert.rejects(readAttributions(bob, [{ key: "root/secret", revision: secret }]), {
      code: "PERMISSION_DENIED",
    });
    const asked = ["bob/k", "bob/none"].flatMap((key) =>
      [-1, own - 1, own, secret, 2 ** 60].map((revision) => ({ key, revision })),
    );
    assert.deepEqual([...(await readAttributions(bob, asked)).keys()], [own]);
    assert.notEqual(
      (await runInProcess(["history", "root/", "--prefix", `--endpoints=${urls[0]}`, "--user=bob:pw"])).status,
      0,
    );
    await using anonymous = await connect({ endpoints: urls[0], lazy: true });
    await assert.rejects(revisionAt(anonymous, Date.now()), /user name is empty/);
    await assert.rejects(readAttributions(anonymous, asked), /user name is empty/);
  });

  await t.test(
    "an accidental delete of many keys is attributed, also after a restart, until it is compacted",
    async () => {
      const count = iterations(1500, 100_000);
      await fill(root, "bob/jobs/", count);
      const { revision } = await (await open("bob", urls[1])).kv.delete({ prefix: "bob/jobs/" });
      await members[0]!.close();
      members[0] = await start(t, specs[0]);
      const history: RangeHistory = JSON.parse(
        await cli(urls[0], "bob/jobs/", "--prefix", "--limit=2", "--user=root:pw"),
      );
      const [deletion, put] = history.changes;
      assert.deepEqual([deletion?.revision, deletion?.deletes, history.before], [Number(revision), count, "more"]);
      assert.deepEqual([deletion?.attribution?.user, put?.attribution?.user], ["bob", "root"]);
      assert.deepEqual((await historyOf("bob/jobs/777")).versions[0]?.attribution, deletion?.attribution);
      await using admin = await open("root");
      await admin.kv.compact((await admin.kv.put("root/mark", "")).revision);
      assert.equal(members[0].replica.machine.revisionLog.get(Number(revision)), undefined);
      assert.match(
        await cli(urls[0], "bob/jobs/", "--prefix", "--user=root:pw", "-w", "table"),
        /^No changes found.\nEarlier history has been compacted/,
      );
    },
  );
});

test("revisions from before feature version 3 have no attribution, and later ones do", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  await using _server = await startFixtureMember(member, { args: ["--auto-compaction-retention=0"] });
  await using client = await connect(clientOptions(member));
  await client.kv.put("app/last", "v");
  const login = `--user=${root.username}:${root.password}`;
  const { versions }: KeyHistory = JSON.parse(await cli(member.clientUrl, "app/last", login));
  assert.deepEqual(
    versions.map(({ attribution }) => attribution && Object.keys(attribution).sort()),
    [["address", "cause", "time", "user"], undefined],
  );
});

for (const target of targets()) {
  test(`history pages through the changes of a key and of a prefix on ${target.name}`, async () => {
    await using server = await target.start();
    await using client = await connect({ endpoints: server.endpoint });
    await client.kv.put("p/a", "1");
    await client.kv.delete("p/a");
    // Moves those changes out of the first window that is searched.
    await Promise.all(Array.from({ length: 100 }, () => client.kv.put("other", "")));
    await client.kv.put("p/b", "\u001b[2J");
    const revisionsOf = async (...args: string[]) => {
      const { changes, versions, before } = JSON.parse(await cli(server.endpoint, ...args));
      return [...(changes ?? versions).map(({ revision }: { revision: number }) => revision), before];
    };
    assert.deepEqual(await revisionsOf("p/", "--prefix"), [104, 3, 2, "nothing"]);
    assert.deepEqual(await revisionsOf("p/", "--prefix", "--limit=2"), [104, 3, "more"]);
    assert.deepEqual(await revisionsOf("p/", "--prefix", "--rev=2"), [2, "nothing"]);
    assert.deepEqual(await revisionsOf("p/a"), [3, 2, "nothing"]);
    assert.deepEqual(await revisionsOf("p/a", "--rev=2"), [2, "nothing"]);
    const table = await cli(server.endpoint, "p/b", "-w", "table");
    assert.match(table, /\\x1b\[2J/);
    assert.equal(/No time, user or address/.test(table), target.name === "etcd");
  });
}
