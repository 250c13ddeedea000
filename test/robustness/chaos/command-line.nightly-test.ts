// Cluster operations from the command line: status, adding and removing members, leadership transfer, and reads and
// writes. Runs with Quorate's CLI, and with etcdctl.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { hasEtcdSeries, programPath, requires } from "../../support/requirements.ts";
import { sleep } from "../../support/wait.ts";
import { runProgram } from "../../tools/cli/run-program.ts";
import { Cluster } from "./cluster/cluster.ts";
import { MemberProcess, type UnexpectedEnd } from "./cluster/member-process.ts";

/** Runs a command and returns what it printed. */
type Tool = (endpoint: string, ...args: readonly string[]) => Promise<string>;

function toolOf(program: readonly string[]): Tool {
  return async (endpoint, ...args) => {
    const [command, ...before] = program as [string, ...string[]];
    const ended = await runProgram(command, [...before, "--endpoints", endpoint, ...args], {
      env: { ETCDCTL_API: "3" },
    });
    assert.equal(ended.status, 0, `${args.join(" ")}: ${ended.stderr}`);
    // etcdctl prints some results, such as endpoint health, to stderr.
    return `${ended.stdout.toString()}${ended.stderr}`;
  };
}

/** Retries until success. For example, a new learner cannot be promoted until it has caught up. */
async function retryUntilSuccess<T>(what: () => Promise<T>): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      return await what();
    } catch (error) {
      if (tries === 60) throw error;
      await sleep(250);
    }
  }
}

interface FourthMember extends AsyncDisposable {
  readonly endpoint: string;
  readonly peerUrl: string;
  readonly process: MemberProcess;
  readonly unexpectedEnds: readonly UnexpectedEnd[];
}

/** Creates a member that is configured entirely by a YAML file. */
async function createFourth(cluster: Cluster, electionTimeout: string): Promise<FourthMember> {
  const [clientPort, peerPort] = await freePorts(2);
  const [endpoint, peerUrl] = [`http://127.0.0.1:${clientPort}`, `http://127.0.0.1:${peerPort}`];
  const initial = [...cluster.members.map((member) => `${member.name}=${member.peerUrl}`), `fourth=${peerUrl}`].join(
    ",",
  );
  const file = join(cluster.folder, "fourth.yaml");
  writeFileSync(
    file,
    [
      "name: fourth",
      `data-dir: ${join(cluster.folder, "fourth")}`,
      `listen-client-urls: ${endpoint}`,
      `advertise-client-urls: ${endpoint}`,
      `listen-peer-urls: ${peerUrl}`,
      `initial-advertise-peer-urls: ${peerUrl}`,
      `initial-cluster: ${initial}`,
      "initial-cluster-state: existing",
      `election-timeout: ${electionTimeout}`,
      "",
    ].join("\n"),
  );
  const unexpectedEnds: UnexpectedEnd[] = [];
  const process = new MemberProcess({
    name: "fourth",
    args: ["--config-file", file],
    logFile: join(cluster.folder, "fourth.log"),
    onUnexpectedEnd: (end) => unexpectedEnds.push(end),
  });
  return { endpoint, peerUrl, process, unexpectedEnds, [Symbol.asyncDispose]: () => process.kill() };
}

async function operate(t: TestContext, tool: string, run: Tool): Promise<void> {
  // Long enough to prevent spurious elections on a busy machine.
  const electionTimeout = "4000";
  await using cluster = await Cluster.start({ size: 3, args: ["--election-timeout", electionTimeout] });
  const [m1, m2, m3] = cluster.members as [Member, Member, Member];
  const all = cluster.members.map(({ endpoint }) => endpoint).join();

  const rowsOf = (text: string): readonly string[] => text.split("\n").filter((line) => /^[|│] +http/.test(line));
  // On a busy machine the leader may change between two lines of output, so retry.
  await retryUntilSuccess(async () => {
    const rows = rowsOf(await run(m1.endpoint, "endpoint", "status", "--cluster", "-w", "table"));
    assert.equal(rows.length, 3);
    assert.equal(rows.filter((row) => /[|│] +true [|│] +false [|│]/.test(row)).length, 1, rows.join("\n"));
  });
  const health = await retryUntilSuccess(() => run(m1.endpoint, "endpoint", "health", "--cluster"));
  assert.equal(health.match(/is healthy: successfully committed proposal/g)?.length, 3, health);

  assert.match(await run(m1.endpoint, "put", "through", "m1"), /OK/);
  assert.match(await run(m3.endpoint, "get", "through"), /through\nm1/);

  await using fourth = await createFourth(cluster, electionTimeout);
  const added = await run(all, "member", "add", "fourth", "--learner", `--peer-urls=${fourth.peerUrl}`);
  const verb = tool === "etcdctl" && !hasEtcdSeries("3.5") ? "added as learner" : "added";
  assert.match(added, new RegExp(`Member +[0-9a-f]+ ${verb} to cluster`));
  assert.match(added, /ETCD_INITIAL_CLUSTER_STATE="existing"/);
  const id = /Member +([0-9a-f]+) added/.exec(added)?.[1] as string;
  fourth.process.start();
  assert(await fourth.process.untilReady(20_000), fourth.process.logTail);
  await retryUntilSuccess(() => run(all, "member", "promote", id));
  const listed = await run(all, "member", "list");
  assert(listed.includes(`${id}, started, fourth, ${fourth.peerUrl}, ${fourth.endpoint}, false`), listed);
  assert.match(await run(fourth.endpoint, "get", "through"), /through\nm1/);
  assert.match(await run(fourth.endpoint, "put", "back", "fourth"), /OK/);
  assert.match(await run(m2.endpoint, "get", "back"), /back\nfourth/);

  const leader = await cluster.untilLeader();
  const target = cluster.members.find((member) => member !== leader) as Member;
  const moved = await run(all, "move-leader", target.id.toString(16));
  assert.match(moved, new RegExp(`Leadership transferred from ${leader.id.toString(16)} to ${target.id.toString(16)}`));
  assert.equal((await cluster.untilLeader()).name, target.name);

  fourth.process.expectEnd();
  assert.match(await run(all, "member", "remove", id), new RegExp(`Member +${id} removed from cluster`));
  assert.equal(await fourth.process.exited, 0, fourth.process.logTail);
  assert.deepEqual(fourth.unexpectedEnds, []);
  fourth.process.start();
  fourth.process.expectEnd();
  assert.equal(await fourth.process.exited, 1, "it cannot be started, which is no crash");
  assert.match(fourth.process.logTail, /removed from the cluster/);

  // Keep the working URL alongside the new one.
  const more = "http://127.0.0.1:1";
  await run(all, "member", "update", m1.id.toString(16), `--peer-urls=${m1.peerUrl},${more}`);
  const updated = (await run(all, "member", "list")).split("\n").find((line) => line.includes(", m1, ")) ?? "";
  assert(updated.includes(m1.peerUrl) && updated.includes(more), updated);
  assert.match(await run(m1.endpoint, "put", "after", "all"), /OK/);
  assert.match(await run(m2.endpoint, "get", "after"), /after\nall/);
  assert.deepEqual(cluster.unexpectedEnds, []);
  t.diagnostic("no member exited on its own");
}

type Member = Cluster["members"][number];

test("three members and a fourth, with quorate", (t) =>
  operate(t, "quorate", toolOf([process.execPath, quorateProgram])));

test("three members and a fourth, with etcdctl", requires("etcdctl"), (t) =>
  operate(t, "etcdctl", toolOf([programPath("etcdctl")])),
);
