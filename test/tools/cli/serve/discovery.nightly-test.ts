// Peer discovery through DNS SRV records and through an existing Quorate or etcd cluster.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { connect } from "../../../../sdk/index.ts";
import { startMember } from "../../../../server/server.ts";
import { discover } from "../../../../tools/cli/serve/peer-discovery/discover.ts";
import { clusterFromRecords, type NameService } from "../../../../tools/cli/serve/peer-discovery/srv-records.ts";
import { resolveConfig, type ServeConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { requires } from "../../../support/requirements.ts";
import { etcdTarget } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const domain = "example.com";

/** Creates a fake DNS resolver with these records. */
const serviceOf = (
  services: { readonly [name: string]: readonly string[] },
  addresses: { readonly [host: string]: string },
): NameService => ({
  services: async (name) => {
    const records = services[name];
    if (records === undefined) throw Object.assign(new Error("none"), { code: "ENOTFOUND" });
    return records.map((record) => {
      const [host = "", port] = record.split(":");
      return { name: host, port: Number(port) };
    });
  },
  addresses: async (host) => {
    const address = addresses[host] ?? (/^[\d.]+$/.test(host) ? host : undefined);
    if (address === undefined) throw new Error(`no such host: ${host}`);
    return [address];
  },
});

test("bootstrap methods are mutually exclusive", async () => {
  const cluster = "--initial-cluster=default=http://localhost:2380";
  for (const other of [["--discovery-srv=example.com"], ["--discovery-endpoints=http://a:1", "--discovery-token=t"]]) {
    const resolved = await resolveConfig([cluster, ...other], {});
    assert(resolved.kind === "problems", other.join(" "));
    assert(resolved.problems.some(({ expected }) => expected.startsWith("only one of --initial-cluster")));
  }
});

test("SRV discovery uses etcd's record names", async () => {
  const hosts = { "a.example.com": "10.0.0.1", "b.example.com": "10.0.0.2" };
  const plain = {
    "_etcd-server._tcp.example.com": ["a.example.com.:2380", "b.example.com.:2380", "later.example.com:1"],
  };
  const find = (
    records: Parameters<typeof serviceOf>[0],
    url: string,
    { suffix = "", name = "b" }: { readonly suffix?: string; readonly name?: string } = {},
  ) =>
    clusterFromRecords(
      { kind: "srv", domain, suffix },
      { name, initialAdvertisePeerUrls: [url] },
      serviceOf(records, hosts),
    );

  // The local member matches by address or by name. Unresolvable hosts stay in the cluster.
  for (const url of ["http://10.0.0.2:2380", "http://b.example.com:2380"]) {
    assert.deepEqual(await find(plain, url), [
      { name: "b", peerUrls: ["http://b.example.com:2380"] },
      { name: "0", peerUrls: ["http://a.example.com:2380"] },
      { name: "1", peerUrls: ["http://later.example.com:1"] },
    ]);
  }
  const secure = { "_etcd-server-ssl-blue._tcp.example.com": ["b.example.com:2380"] };
  const found = await find(secure, "https://b.example.com:2380", { suffix: "blue" });
  assert.deepEqual(found, [{ name: "b", peerUrls: ["https://b.example.com:2380"] }]);
  const names = (await find(plain, "http://a.example.com:2380", { name: "0" })).map(({ name }) => name);
  assert.equal(new Set(names).size, 3);

  await assert.rejects(find({}, "http://a.example.com:2380"), /no SRV records/);
  await assert.rejects(find(plain, "http://10.0.0.3:2380"), /cannot find local etcd member "b" in SRV records/);
  await assert.rejects(find(plain, "https://b.example.com:2380"), /cannot find local/, "TLS is another place");
});

/** Three members discover each other by token, and a fourth is rejected. */
async function discoverThrough(t: TestContext, endpoint: string, token: string): Promise<void> {
  const dir = tempDir(t);
  const ports = await freePorts(4);
  const configs = await Promise.all(
    ports.map(async (port, index): Promise<ServeConfig> => {
      const peerUrl = `http://127.0.0.1:${port}`;
      const client = "http://127.0.0.1:0";
      const resolved = await resolveConfig(
        [
          ...[`--name=m${index}`, "--data-dir", join(dir, `${index}`), "--discovery-token", token],
          ...["--listen-client-urls", client, "--advertise-client-urls", client, "--discovery-endpoints", endpoint],
          ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
          ...["--discovery-dial-timeout=20s", "--discovery-request-timeout=30s"],
        ],
        {},
      );
      assert(resolved.kind === "config");
      return resolved.config;
    }),
  );
  const find = ({ member, discovery }: ServeConfig) => discover(member, discovery!, silentLogger);
  await assert.rejects(find(configs[0]!), /size key not found.*put .*\/_config\/size 3/);
  await using registry = await connect(endpoint);
  await registry.kv.put(`/_etcd/registry/${token}/_config/size`, "3");
  const found = await Promise.all(configs.slice(0, 3).map(find));
  await assert.rejects(find(configs[3]!), /cluster is full/);
  assert.deepEqual(await find(configs[1]!), found[1], "it is known again");
  const keys = await registry.kv.list({ prefix: `/_etcd/registry/${token}/members/` });
  assert.deepEqual(
    keys.items.map(({ value }) => value).toSorted(),
    ports.slice(0, 3).map((port, index) => `m${index}=http://127.0.0.1:${port}`),
  );

  const members = await Promise.all(
    found.map((config) =>
      startMember(config, { logger: silentLogger, onFailed: (error) => assert.fail(String(error)) }),
    ),
  );
  try {
    await using client = await connect(members[0]!.clientUrls[0]!);
    await client.kv.put("k", "v");
    assert.equal((await client.cluster.list()).members.length, 3);
    // A member with existing data skips discovery.
    assert.equal(await find(configs[2]!), configs[2]!.member);
  } finally {
    await Promise.all(members.map((member) => member.close()));
  }
}

test("members discover each other through an existing Quorate cluster", async (t) => {
  await using own = await startLocalMember(tempDir(t));
  await discoverThrough(t, own.clientUrls[0]!, "token-1");
});

test("members discover each other through an existing etcd cluster", requires("etcd"), async (t) => {
  await using registry = await etcdTarget().start();
  await discoverThrough(t, registry.endpoint, "token-2");
});
