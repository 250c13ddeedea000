// Tests that auth state is replicated, survives restarts and reaches new members.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { RunningMember } from "../../../../server/server.ts";
import { WireClient } from "../../../compat/conformance/wire-client.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** A generous timeout for busy machines. */
const callTimeoutMs = 60_000;
const denied = "etcdserver: permission denied";
const nobody = "etcdserver: user name is empty";

interface Token {
  readonly token: string;
}

class ClusterMember {
  readonly name: string;
  readonly peerUrl: string;
  readonly messages: string[] = [];
  readonly #folder: string;
  #member: RunningMember | undefined;
  #client: WireClient | undefined;

  constructor(folder: string, name: string, port: number) {
    this.name = name;
    this.peerUrl = `http://127.0.0.1:${port}`;
    this.#folder = join(folder, name);
  }

  async start(initial: readonly ClusterMember[], state: "new" | "existing"): Promise<void> {
    const logger: StructuredLogger = { log: (_, message) => this.messages.push(message), child: () => logger };
    const flags = [
      ...["--name", this.name, "--listen-peer-urls", this.peerUrl, "--initial-advertise-peer-urls", this.peerUrl],
      ...["--initial-cluster", initial.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",")],
      // A long election timeout prevents spurious elections on a busy machine.
      ...["--initial-cluster-state", state, "--election-timeout=3000", "--bcrypt-cost=4"],
      // Otherwise MemberAdd is rejected for a few seconds after a restart.
      "--strict-reconfig-check=false",
    ];
    this.#member = await startLocalMember(this.#folder, undefined, flags, logger);
    this.#client = new WireClient((this.#member.clientUrls[0] as string).replace("http://", ""));
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await this.#member?.close();
  }

  get client(): WireClient {
    assert(this.#client !== undefined);
    return this.#client;
  }

  /** Returns the response or the error message. */
  async ask(method: string, request: object, token?: string): Promise<object | string> {
    const metadata = token === undefined ? {} : { token };
    const result = await this.client.call(method, request, { metadata, deadlineMs: callTimeoutMs });
    return "response" in result ? result.response : result.status.message;
  }

  async must(method: string, request: object, token?: string): Promise<object> {
    const answer = await this.ask(method, request, token);
    assert(typeof answer === "object", `${this.name}, ${method}: ${String(answer)}`);
    return answer;
  }

  async login(name: string): Promise<string> {
    return ((await this.must("Auth/Authenticate", { name, password: `${name}'s` })) as Token).token;
  }

  async mayRead(key: string, token: string | undefined): Promise<true | string> {
    const answer = await this.ask("KV/Range", { key: Buffer.from(key) }, token);
    return typeof answer === "string" ? answer : true;
  }
}

/** Asserts that there is exactly one response and that it includes these fields. */
function assertFields(answers: readonly object[], fields: object): void {
  assert.deepEqual(answers, [{ ...answers[0], ...fields }]);
}

async function startThree(t: TestContext): Promise<readonly ClusterMember[]> {
  const folder = tempDir(t);
  const ports = await freePorts(4);
  const members = ports.map((port, index) => new ClusterMember(folder, `m${index + 1}`, port));
  t.after(() => Promise.all(members.map((member) => member.stop())));
  const initial = members.slice(0, 3);
  await Promise.all(initial.map((member) => member.start(initial, "new")));
  return members;
}

test("auth state reaches every member, survives a restart and is included in snapshots", async (t) => {
  const members = await startThree(t);
  const [a, b, c, late] = members as [ClusterMember, ClusterMember, ClusterMember, ClusterMember];
  for (const name of ["root", "app"]) await a.must("Auth/UserAdd", { name, password: `${name}'s` });
  await a.must("Auth/UserGrantRole", { user: "root", role: "root" });
  await a.must("Auth/RoleAdd", { name: "app" });
  await a.must("Auth/UserGrantRole", { user: "app", role: "app" });
  const [key, rangeEnd] = [Buffer.from("app/"), Buffer.from("app0")];
  await a.must("Auth/RoleGrantPermission", { name: "app", perm: { permType: 2, key, rangeEnd } });
  await a.must("Auth/AuthEnable", {});
  const root = await a.login("root");
  const app = await a.login("app");

  // Another member may not have applied the login yet, and must wait for it.
  for (const member of [b, c, a]) {
    assert.equal(await member.mayRead("app/a", app), true, member.name);
    assert.equal(await member.mayRead("other", app), denied, member.name);
    assert.equal(await member.mayRead("other", root), true, member.name);
    assert.equal(await member.mayRead("app/a", undefined), nobody, member.name);
  }

  const watch = c.client.open("Watch/Watch", { metadata: { token: app }, deadlineMs: callTimeoutMs });
  watch.send({ requestUnion: { $case: "createRequest", value: { key, rangeEnd } } });
  assertFields(await watch.take(1, callTimeoutMs), { created: true, canceled: false });
  await a.must("Auth/RoleRevokePermission", { role: "app", key, rangeEnd }, root);
  assertFields(await watch.take(1, callTimeoutMs), {
    canceled: true,
    cancelReason: `rpc error: code = PermissionDenied desc = ${denied}`,
  });
  watch.cancel();
  await a.must("Auth/RoleGrantPermission", { name: "app", perm: { permType: 0, key, rangeEnd } }, root);

  // A granted permission is effective on every member, even one that just denied it.
  for (let round = 0; round < 10; round++) {
    const perm = { permType: 2, key, rangeEnd };
    await a.must("Auth/RoleRevokePermission", { role: "app", key, rangeEnd }, root);
    for (const member of [b, c]) assert.equal(await member.mayRead("app/a", app), denied, member.name);
    await a.must("Auth/RoleGrantPermission", { name: "app", perm }, root);
    await Promise.all([a, b, c].map((member) => member.must("KV/Put", { key: Buffer.from("app/a") }, app)));
  }
  await a.must("Auth/RoleGrantPermission", { name: "app", perm: { permType: 0, key, rangeEnd } }, root);

  // Root's maintenance requests are also proposed as root.
  const { version } = (await a.must("Maintenance/Status", {}, root)) as { version: string };
  const target = version.replace(/^(\d+)\.(\d+).*/, (_, major, minor) => `${major}.${Number(minor) - 1}.0`);
  await a.must("Maintenance/Downgrade", { action: 1, version: target }, root);
  const status = await a.must("Maintenance/Status", {}, root);
  assertFields([status], { downgradeInfo: { enabled: true, targetVersion: target } });
  await a.must("Maintenance/Downgrade", { action: 2 }, root);

  await b.stop();
  await b.start(members.slice(0, 3), "new");
  await a.must("Cluster/MemberAdd", { peerURLs: [late.peerUrl] }, root);
  await late.start(members, "existing");
  assert(late.messages.includes("installed snapshot"), late.messages.join("\n"));
  for (const member of [b, late]) {
    assert.equal(await member.mayRead("app/a", undefined), nobody, member.name);
    const anew = await member.login("app");
    assert.equal(await member.mayRead("app/a", anew), true, member.name);
    assert.equal(await member.mayRead("other", anew), denied, member.name);
    assert.equal(await member.ask("KV/Put", { key: Buffer.from("app/a") }, anew), denied, member.name);
  }
});
