// Joining, promotion and replacement, with real members in this process. The simulator covers crashes at each step.
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { credentialSetting } from "../../../server/core/replica/membership/records.ts";
import { memberIdOf } from "../../../server/core/state/cluster/member-id.ts";
import { sendNewMemberRequest } from "../../../server/peers/join-exchange.ts";
import { type OpenMember, startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { formatProblems } from "../../../tools/cli/serve/setting.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { WriteLoad } from "../../support/write-load.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

/** A member's flags and files. Its state directory, which holds the rejoin file, survives a wipe. */
class Host {
  readonly spec: MemberSpec;
  flags: readonly string[] = [];
  log = "";
  #stopped = new AbortController();
  #starting: Promise<OpenMember> | undefined;
  #member: OpenMember | undefined;

  constructor(spec: MemberSpec) {
    this.spec = spec;
  }

  get member(): OpenMember {
    return this.#member ?? assert.fail(`${this.spec.name} is not serving\n${this.log}`);
  }

  get isServing(): boolean {
    return this.#member !== undefined;
  }

  get stateHome(): string {
    return `${this.spec.dataDir}.state`;
  }

  start(...flags: string[]): Promise<OpenMember> {
    if (flags.length > 0) this.flags = flags;
    this.log = "";
    this.#stopped = new AbortController();
    this.#starting = this.#start();
    this.#starting.catch(() => undefined);
    return this.#starting;
  }

  async #start(): Promise<OpenMember> {
    const { name, dataDir, clientUrl, peerUrl } = this.spec;
    const args = memberFlags({ name, dataDir, clientUrl, peerUrl });
    args.push("--heartbeat-interval=30", "--election-timeout=300", "--bcrypt-cost=4", ...this.flags);
    const resolved = await resolveConfig(args, { XDG_STATE_HOME: this.stateHome });
    if (resolved.kind === "problems") throw new Error(formatProblems(resolved.problems));
    assert(resolved.kind === "config");
    const logger: StructuredLogger = {
      log: (_level, message, fields) => {
        this.log += `${message} ${fields?.["reason"] ?? ""} ${fields?.["advice"] ?? ""}\n`;
      },
      child: () => logger,
    };
    this.#member = (await startMember(resolved.config.member, {
      logger,
      signal: this.#stopped.signal,
      onFailed: (error) => assert.fail(error as Error),
    })) as OpenMember;
    return this.#member;
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    await (await this.#starting?.catch(() => undefined))?.close();
    this.#member = undefined;
  }

  async wipe(): Promise<void> {
    await this.stop();
    rmSync(this.spec.dataDir, { recursive: true });
  }

  /** Starts the member, and checks that it waits for the given reason instead of serving. */
  async expectWait(reason: RegExp, ...flags: string[]): Promise<void> {
    void this.start(...flags);
    await waitFor(`${this.spec.name} logs ${reason}`, () => reason.test(this.log) || this.isServing);
    assert(!this.isServing, this.log);
    assert.match(this.log, /waiting to join the cluster/);
  }

  async cli(...args: string[]): Promise<string> {
    const { status, stdout, stderr } = await runInProcess([`--endpoints=${this.spec.clientUrl}`, ...args]);
    if (status !== 0) throw new Error(stderr);
    return stdout.toString();
  }
}

async function planHosts(t: TestContext): Promise<[Host, Host, Host, Host]> {
  let hosts: Host[] = [];
  t.after(() => Promise.all(hosts.map((host) => host.stop())));
  hosts = (await planMembers(tempDir(t), 4)).map((spec) => new Host(spec));
  return hosts as [Host, Host, Host, Host];
}

/** Waits until exactly these members vote, and each has registered its rejoin credential. */
async function untilVoters(...hosts: Host[]): Promise<void> {
  const isSettled = ({ member: { replica } }: Host): boolean => {
    const { members, settings } = replica.machine;
    const voters = members.list().filter(({ id, isLearner }) => !isLearner && settings.get(credentialSetting(id)));
    return (
      voters.length === hosts.length && hosts.every(({ member }) => voters.some(({ id }) => id === member.memberId))
    );
  };
  const areVoters = (): boolean => hosts.every(({ isServing }) => isServing) && hosts.every(isSettled);
  await waitFor("all are voters", areVoters, 60_000).catch((error: unknown) =>
    assert.fail([error, ...hosts.map(({ spec, log }) => `${spec.name}:\n${log.slice(-1500)}`)].join("\n")),
  );
}

const hex = ({ member }: Host): string => member.memberId.toString(16);

test("a single member grows to three and heals without commands", async (t) => {
  const [a, b, c, d] = await planHosts(t);
  const { clusterId } = await a.start();
  const endpoints = [a, b, c].map(({ spec }) => spec.clientUrl);
  const load = new WriteLoad(endpoints);
  t.after(() => load.close());
  await load.progress();

  await t.test("two members join at once despite the learner limit", async () => {
    await Promise.all([b, c].map((host) => host.start(`--join=${a.spec.peerUrl}`)));
    await untilVoters(a, b, c);
    assert.deepEqual(JSON.parse(await a.cli("member", "resize")), { size: 3, voters: 3 });
  });

  await t.test("the wiped founder waits while the others are down, then rejoins under a new ID", async () => {
    const formerId = a.member.memberId;
    await a.wipe();
    await Promise.all([b.stop(), c.stop()]);
    await a.expectWait(/ECONNREFUSED/);
    void b.start();
    await waitFor("the founder logs the missing quorum", () => /has no leader/.test(a.log));
    await c.start();
    await untilVoters(a, b, c);
    assert.notEqual(a.member.memberId, formerId);
    assert.equal(a.member.clusterId, clusterId);
    await load.progress();
  });

  await t.test("a copy of a running member's flags does not replace it", async () => {
    await d.expectWait(
      /it is a copy of member/,
      `--join=${a.spec.peerUrl}`,
      `--initial-advertise-peer-urls=${b.spec.peerUrl}`,
    );
    await d.wipe();
    await untilVoters(a, b, c);
  });

  await t.test("a learner from `member add` is not promoted, and counts against the limit", async () => {
    const added = await a.cli("member", "add", "m4", "--learner", `--peer-urls=${d.spec.peerUrl}`);
    await d.start(`--initial-cluster=${/CLUSTER="(.*)"/.exec(added)?.[1]}`, "--initial-cluster-state=existing");
    // Replacing a member takes several autopilot ticks, in any of which the learner could have been promoted.
    await c.wipe();
    await c.expectWait(/reached --max-learners=1/);
    assert(d.member.replica.isLearner);

    // The wiped learner still has --initial-cluster-state=existing, and takes the place of its former self.
    await waitFor(
      "the learner has a credential",
      () => !!d.member.replica.machine.settings.get(credentialSetting(d.member.memberId)),
    );
    await c.stop();
    await d.wipe();
    await d.start();
    void c.start();
    await untilVoters(a, b, c, d);
  });

  await load.progress();
  await load.verify(endpoints);
});

test("a founder that has lost its data and its rejoin file rejoins the members that dial it", async (t) => {
  const [a, b, c] = await planHosts(t);
  const { clusterId, memberId } = await a.start();
  await Promise.all([b, c].map((host) => host.start(`--join=${a.spec.peerUrl}`)));
  await untilVoters(a, b, c);
  await a.cli("put", "key", "survivor");
  // Without a quorum, the rejoin cannot finish before the next restart.
  await Promise.all([a.wipe(), c.stop()]);
  rmSync(a.stateHome, { recursive: true });

  // A member that advertises only localhost does not listen first. Nothing can be dialed at a multicast address.
  void a.start(`--initial-advertise-peer-urls=${a.spec.peerUrl},http://224.0.0.1:2380`);
  await waitFor("the founder has decided", () => /are dialing this one/.test(a.log) || a.isServing, 60_000);
  assert.match(a.log, /are dialing this one/);

  await Promise.all([a.stop(), b.stop()]);
  // It remembers the cluster although no member dials it now.
  await a.expectWait(/ECONNREFUSED/);
  await Promise.all([b.start(), c.start()]);
  await untilVoters(a, b, c);
  assert.equal(a.member.clusterId, clusterId);
  assert.notEqual(a.member.memberId, memberId);
  assert.match(await a.cli("get", "key"), /survivor/);
});

test("a former member of another cluster joins only with a valid token", async (t) => {
  const [a, b, c] = await planHosts(t);
  await Promise.all([a.start(), c.start()]);
  await b.start(`--join=${a.spec.peerUrl}`);
  await untilVoters(a, b);
  await Promise.all([a.stop(), b.wipe()]);
  const joinFlag = `--join=${c.spec.peerUrl}`;
  await b.expectWait(/belongs to cluster/, joinFlag);
  assert.match(
    b.log,
    /not (\w+)\b.* This member .* former cluster \1\. .* --token .* delete \S+\.json, then restart it/,
  );
  await b.stop();
  await b.expectWait(/belongs to cluster.*malformed/, joinFlag, "--token=wrong");
  await b.stop();
  void b.start(joinFlag, `--token=${JSON.parse(await c.cli("token", "create")).token}`);
  await untilVoters(b, c);
});

test("with auth enabled, joining requires a valid credential", async (t) => {
  const [a, b, c] = await planHosts(t);
  await a.start();
  await a.cli("user", "add", "root:secret");
  await a.cli("auth", "enable");
  const root = (...args: string[]) => a.cli("--user=root:secret", ...args);
  const createToken = async (...flags: string[]): Promise<string> =>
    JSON.parse(await root("token", "create", ...flags)).token;
  const joinFlag = `--join=${a.spec.peerUrl}`;

  await root("user", "add", "app:secret");
  for (const size of [[], ["1"]])
    await assert.rejects(a.cli("--user=app:secret", "member", "resize", ...size), /permission denied/);
  await assert.rejects(b.start(joinFlag), /uses auth or TLS; create a join token/);
  await assert.rejects(b.start(joinFlag, `--token=${await createToken("--ttl=1ms")}`), /expired/);
  assert.equal(a.member.replica.machine.members.list().length, 1);
  const token = await createToken();
  const tokenFile = `${c.spec.dataDir}.token`;
  writeFileSync(tokenFile, `${token}\n`);
  const rejoinFile = `${c.spec.dataDir}.rejoin`;
  await b.start(joinFlag, `--token=${token}`);
  await c.start(joinFlag, `--token-file=${tokenFile}`, `--rejoin-file=${rejoinFile}`);
  await untilVoters(a, b, c);
  await root("token", "revoke", token);

  /** A member writes its rejoin file in the background, possibly after it has become a voter. */
  async function readCredential(): Promise<string> {
    const read = () => JSON.parse(readFileSync(rejoinFile, "utf8"));
    await waitFor("the rejoin file names the current member", () => read().memberId === hex(c));
    return read().credential;
  }

  await t.test("the rejoin credential outlives the token", async () => {
    await c.wipe();
    await c.start();
    await untilVoters(a, b, c);
    const credential = await readCredential();
    assert(!a.member.replica.machine.settings.list("").join().includes(credential));
  });

  await t.test("removing a member revokes its credential, and a new token gives it a new one", async () => {
    const [id, before] = [hex(c), await readCredential()];
    await c.wipe();
    await waitFor("the member is removed", () =>
      root("member", "remove", id).then(
        () => true,
        (error: Error) => /member not found/.test(error.message),
      ),
    );
    await c.expectWait(/unknown or revoked/);
    await c.stop();
    writeFileSync(tokenFile, await createToken());
    await c.start();
    await untilVoters(a, b, c);
    assert.notEqual(await readCredential(), before);
  });
});

test("the default rejoin file is never inside the data directory", async () => {
  const resolved = await resolveConfig(["--data-dir=/srv/quorate"], { HOME: "/srv/quorate" });
  assert(resolved.kind === "config");
  assert.equal(resolved.config.member.defaultRejoinFile, "/srv/quorate.rejoin.json");
});

test("changes that cannot work are rejected with the remedy", async (t) => {
  const [a, b] = await planHosts(t);
  const joinFlag = `--join=${a.spec.peerUrl}`;
  // TEST-NET-1 is never assigned to a host.
  const remote = "http://192.0.2.1:2380";
  await a.start();
  await a.stop();

  // A file in place of the state directory.
  writeFileSync(a.stateHome, "");
  await a.start();
  await b.expectWait(/founding member failed to write .* set --rejoin-file/, joinFlag);
  await b.stop();

  const advertisesLocalhost = /advertises http:\/\/127.* cannot reach; first restart .* --initial-advertise-peer-urls=/;
  await assert.rejects(a.cli("member", "add", "m2", `--peer-urls=${remote}`), advertisesLocalhost);
  await assert.rejects(a.cli("member", "add", "m2", "--peer-urls=https://127.0.0.1:1"), /requires TLS/);
  await assert.rejects(b.start(joinFlag, `--initial-advertise-peer-urls=${remote}`), advertisesLocalhost);
  await assert.rejects(b.start(`--join=${remote}`), /this member advertises http:\/\/127.* cannot reach/);
  await assert.rejects(b.start(`--join=${b.spec.peerUrl}`), /only this member's own peer URL/);
  await assert.rejects(b.start(joinFlag, `--rejoin-file=${join(b.spec.dataDir, "x")}`), /outside the data directory/);
  await b.expectWait(/that this is a peer URL/, `--join=${a.spec.clientUrl}`);
  assert.equal(a.member.replica.machine.members.list().length, 1);

  await a.stop();
  const { replica, memberId } = await a.start(`--initial-advertise-peer-urls=${remote}`);
  assert.deepEqual(replica.machine.members.get(memberId)?.peerUrls, [remote]);
  assert.doesNotMatch(a.log, /ignoring --initial-advertise-peer-urls/);
  await assert.rejects(a.cli("member", "add", "m2", `--peer-urls=${b.spec.peerUrl}`), /192.0.2.1:2380 cannot reach/);
});

test("`member remove` advises `member resize` only while the configured size exceeds the voters", async (t) => {
  const [a, b, c] = await planHosts(t);
  await a.start();
  for (const host of [b, c]) await host.start(`--join=${a.spec.peerUrl}`);
  await untilVoters(a, b, c);
  const remove = async (host: Host): Promise<string> => {
    const args = [`--endpoints=${a.spec.clientUrl}`, "member", "remove", hex(host)];
    let stderr = "";
    // A removal is rejected until the members have been connected for some time.
    await waitFor("the member is removed", async () => {
      const result = await runInProcess(args);
      stderr = result.stderr;
      return result.status === 0;
    });
    return stderr;
  };
  assert.match(await remove(c), /size is still 3, .* `quorate member resize 2`/);
  await a.cli("member", "resize", "1");
  assert.doesNotMatch(await remove(b), /resize/);
});

test("a waiting member confirms the bootstrap only of members with its own cluster token", async (t) => {
  const [a, b] = await planHosts(t);
  const initial = [a, b].map(({ spec }) => `${spec.name}=${spec.peerUrl}`);
  void a.start(`--initial-cluster=${initial}`, `--join=${b.spec.peerUrl}`, "--initial-cluster-token=own");
  await waitFor("it waits", () => a.log.includes("waiting to join"));
  const check = async (token: string): Promise<string> => {
    const request = { kind: "bootstrap-check", memberId: memberIdOf([b.spec.peerUrl], token) } as const;
    const options = { tls: undefined, clock: systemClock, timeoutMs: 30_000 };
    return (await sendNewMemberRequest(a.spec.peerUrl, request, options)).kind;
  };
  assert.deepEqual([await check("own"), await check("other")], ["id-unused", "wait"]);
});
