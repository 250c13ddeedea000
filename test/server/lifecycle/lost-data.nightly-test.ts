// Members that have lost data, in this process, on real LMDB and sockets. Each loss is tried with and without a WAL
// directory, first while the others need the member for a quorum, and then while they do not.
import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { connect } from "../../../sdk/index.ts";
import { isSegmentName, segmentDataStart } from "../../../server/core/wal/segment.ts";
import { type OpenMember, startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

class Machine {
  readonly spec: MemberSpec;
  /** The log of all its starts. */
  log = "";
  hasWalFlag: boolean;
  #stopped = new AbortController();
  #starting: Promise<OpenMember> | undefined;

  constructor(spec: MemberSpec, hasWalFlag: boolean) {
    this.spec = spec;
    this.hasWalFlag = hasWalFlag;
  }

  get walDir(): string {
    return this.hasWalFlag ? `${this.spec.dataDir}-wal` : this.path("log");
  }

  get segments(): string[] {
    return readdirSync(this.walDir)
      .filter(isSegmentName)
      .map((name) => join(this.walDir, name));
  }

  path(name: string): string {
    return join(this.spec.dataDir, "member", name);
  }

  /** Resolves when the member serves. */
  start(): Promise<OpenMember> {
    this.#stopped = new AbortController();
    this.#starting = this.#start(this.#stopped.signal);
    // `stop` rejects a start that still waits.
    this.#starting.catch((error: Error) => (this.log += `${error.message}\n`));
    return this.#starting;
  }

  async startUntilWaiting(): Promise<void> {
    const { length } = this.log;
    const isWaiting = (): boolean => this.log.includes("waiting to repair", length);
    const serving = this.start().then(() => assert.fail("the member serves"));
    await Promise.race([waitFor("the member waits for its repair", isWaiting), serving]);
  }

  async #start(signal: AbortSignal): Promise<OpenMember> {
    const flags = [...memberFlags(this.spec), "--heartbeat-interval=50", "--election-timeout=500"];
    if (this.hasWalFlag) flags.push(`--wal-dir=${this.walDir}`);
    const resolved = await resolveConfig([...flags, "--rejoin-file=none"], {});
    assert(resolved.kind === "config");
    const logger: StructuredLogger = {
      log: (_level, message, fields) => (this.log += `${message}: ${fields?.["reason"]}: ${fields?.["advice"]}\n`),
      child: () => logger,
    };
    const onFailed = (error: unknown): never => assert.fail(error as Error);
    return (await startMember(resolved.config.member, { logger, onFailed, signal })) as OpenMember;
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.#starting?.then(
      (member) => member.close(),
      () => undefined,
    );
  }

  async statusOf(path: string): Promise<number | undefined> {
    return (await fetch(`${this.spec.clientUrl}${path}`).catch(() => undefined))?.status;
  }
}

/** Returns the machines of a cluster that can repair its members, the leader first. */
async function startCluster(t: TestContext, hasWalFlag: boolean) {
  const machines: Machine[] = [];
  t.after(() => Promise.all(machines.map((machine) => machine.stop())));
  machines.push(...(await planMembers(tempDir(t), 3)).map((spec) => new Machine(spec, hasWalFlag)));
  const members = await Promise.all(machines.map((machine) => machine.start()));
  const hasCredentials = ({ replica }: OpenMember): boolean =>
    replica.machine.settings.list("membership/credential/").length === 3;
  await waitFor("every member has a credential", () => members.every(hasCredentials));
  const all = machines.map((machine, index) => ({ machine, member: members[index]! }));
  const rank = ({ member }: (typeof all)[number]): number => Number(member.replica.roleState.role === "leader");
  const [leader, victim, other] = all.sort((a, b) => rank(b) - rank(a));
  return { leader: leader!, victim: victim!, other: other! };
}

async function put({ spec }: Machine, key: string): Promise<void> {
  await using client = await connect(spec.clientUrl);
  await client.kv.put(key, "acknowledged");
}

const remove = (path: string): void => rmSync(path, { recursive: true });
const store = "store/gen-1/data.mdb";

/** Prepares a stopped machine before the last write, and returns a function that causes the loss after it. */
type Loss = (machine: Machine) => () => void;

const inEachSegment =
  (damage: (path: string) => void): Loss =>
  (machine) =>
  () => {
    for (const path of machine.segments) damage(path);
  };

const losses: Record<string, Loss> = {
  "an empty store file": (machine) => () => truncateSync(machine.path(store)),
  "a deleted store directory": (machine) => () => remove(machine.path("store")),
  "deleted WAL segments": inEachSegment(remove),
  "empty WAL segments": inEachSegment(truncateSync),
  "a zeroed end of the WAL": (machine) => {
    const path = machine.segments.at(-1)!;
    const end = readFileSync(path).findLastIndex((byte) => byte !== 0) + 1;
    return () => {
      const { size } = statSync(path);
      truncateSync(path, Math.max(segmentDataStart, Math.ceil(end / 512) * 512));
      truncateSync(path, size);
    };
  },
  "a deleted identity file": (machine) => () => remove(machine.path("identity.json")),
  "an older copy": (machine) => {
    const dirs = [machine.spec.dataDir, ...(machine.hasWalFlag ? [machine.walDir] : [])];
    for (const dir of dirs) cpSync(dir, `${dir}-copy`, { recursive: true });
    return () => {
      for (const dir of dirs) {
        remove(dir);
        renameSync(`${dir}-copy`, dir);
      }
    };
  },
};

/** In a WAL directory, these look like a volume that is not mounted, or is another member's. */
const defaultWalLosses: Record<string, Loss> = {
  "a deleted WAL directory": (machine) => () => remove(machine.walDir),
  "a deleted WAL marker": (machine) => () => remove(join(machine.walDir, "owner.json")),
  "a deleted directory ID": (machine) => () => remove(machine.path("directories.json")),
};

async function checkRepair(t: TestContext, loss: Loss, hasWalFlag: boolean): Promise<void> {
  const { leader, victim, other } = await startCluster(t, hasWalFlag);
  const { machine } = victim;
  await machine.stop();
  const lose = loss(machine);
  await machine.start();
  await other.machine.stop();
  // Only the leader and the victim have this write. It fills more than a sector of the WAL.
  const key = "k".repeat(2000);
  await put(leader.machine, key);
  // Only the leader that received the acknowledgement can show that a copy lacks it, so it needs a quorum until then.
  await other.machine.start();
  await machine.stop();
  lose();
  const examination = t.mock.method(leader.member.replica.maintenance.checks, "findProblems", () =>
    Promise.reject(new Error("held back")),
  );
  await machine.startUntilWaiting();
  await Promise.all([machine.stop(), other.machine.stop()]);
  examination.mock.restore();

  await machine.startUntilWaiting();
  assert.deepEqual([await machine.statusOf("/livez"), await machine.statusOf("/readyz")], [200, 503]);
  const doctor = await runInProcess(["doctor", `--endpoints=${machine.spec.clientUrl}`]);
  assert.match(doctor.stdout.toString(), /waits for its repair.*http:/s);
  await waitFor("the leader has lost its quorum", () => leader.member.replica.roleState.role !== "leader");
  assert(!existsSync(machine.path("previous")), "the data stays in place");
  await machine.stop();
  assert.doesNotMatch(machine.log, /as it is/);

  const [repaired] = await Promise.all([machine.start(), other.machine.start()]);
  assert.notEqual(repaired.memberId, victim.member.memberId);
  await waitFor("the repair is complete", () => machine.log.includes("deleted the data that was set aside"), 60_000);
  assert.notEqual(repaired.replica.machine.mvcc.current(key), undefined);
}

describe("a member that has lost data", { concurrency: 4 }, () => {
  for (const hasWalFlag of [false, true]) {
    for (const [name, loss] of Object.entries({ ...losses, ...(!hasWalFlag && defaultWalLosses) })) {
      test(`waits for a quorum, and is then repaired: ${name}${hasWalFlag ? ", with --wal-dir" : ""}`, (t) =>
        checkRepair(t, loss, hasWalFlag));
    }
  }
});

test("a member stops while its WAL may be elsewhere, also if it needs a repair", async (t) => {
  const { victim, other } = await startCluster(t, true);
  const { machine } = victim;
  await machine.stop();
  renameSync(machine.walDir, `${machine.walDir}-unmounted`);
  for (const hasStore of [true, false]) {
    if (!hasStore) renameSync(machine.path(store), machine.path("moved"));
    machine.hasWalFlag = false;
    await assert.rejects(machine.start(), /is missing.*--wal-dir/);
    machine.hasWalFlag = true;
    await assert.rejects(machine.start(), /is missing.*volume is mounted/);
    cpSync(other.machine.walDir, machine.walDir, { recursive: true, filter: (path) => !path.includes("holder") });
    await assert.rejects(machine.start(), /does not belong to the data directory/);
    remove(machine.walDir);
  }
  renameSync(`${machine.walDir}-unmounted`, machine.walDir);
  renameSync(machine.path("moved"), machine.path(store));
  assert.equal((await machine.start()).memberId, victim.member.memberId);
});

test("a member starts under its ID if its missing files return before the repair", async (t) => {
  const { victim, other } = await startCluster(t, false);
  const { machine } = victim;
  await Promise.all([machine.stop(), other.machine.stop()]);
  renameSync(machine.path(store), machine.path("moved"));
  await machine.startUntilWaiting();
  await machine.stop();
  renameSync(machine.path("moved"), machine.path(store));
  assert.equal((await machine.start()).memberId, victim.member.memberId);
});
