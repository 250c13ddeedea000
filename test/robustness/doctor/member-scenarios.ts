// Members that are down, lost, paused, partitioned, misconfigured or corrupt.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectedForMs } from "../../../server/core/replica/membership/checks.ts";
import type { Finding } from "../../../tools/diagnostics/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { joinFlagsOf } from "../../support/secure-cluster.ts";
import { sleep } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import type { DoctorCluster, DoctorMember } from "./doctor-cluster.ts";
import { quoted, type Scenario } from "./scenario.ts";

/** The findings for one member of three that is down. */
export const memberDown = (cluster: DoctorCluster): readonly Finding["code"][] => [
  "member.dead",
  cluster.isEtcd ? "member.replace" : "member.rejoin",
  "quorum.bare",
];

/** `--strict-reconfig-check` counts a member only once it has been connected for this long. No API reports that. */
const untilMembersCountAsHealthy = (): Promise<void> => sleep(connectedForMs + 1000);

/** Runs the command of a finding that replaces a member, and starts the replacement as the text says. */
async function replace(cluster: DoctorCluster, finding: Finding): Promise<void> {
  const member = cluster.member(finding.values["member"]);
  if (cluster.isEtcd || finding.code === "store.corruptRejoin") await untilMembersCountAsHealthy();
  const output = await cluster.run(finding);
  assert.match(finding.text, /move (any|the) files in its --data-dir and --wal-dir aside/);
  await cluster.kill(member);
  member.volume.wipe();
  if (finding.text.includes("--join")) {
    member.bootstrapFlags = joinFlagsOf(output);
    cluster.start(member);
    return;
  }
  const variables = [...output.matchAll(/^ETCD_(\w+)="(.*)"$/gm)];
  member.bootstrapFlags = variables.map(([, name, value]) => `--${name!.toLowerCase().replaceAll("_", "-")}=${value}`);
  cluster.start(member);
  await promote(cluster, member);
}

async function promote(cluster: DoctorCluster, learner: DoctorMember): Promise<void> {
  // The learner comes first, and rejects most requests.
  const flags = cluster.loginFlags([learner, ...cluster.members.filter((member) => member !== learner)]);
  const found = await cluster.diagnose(["learner.ready", "quorum.bare", "quorum.even"], flags);
  await cluster.run(found("learner.ready"));
}

/** Removes a follower, adds it again as a learner and starts it. */
async function demote(cluster: DoctorCluster): Promise<DoctorMember> {
  const [leader, , member] = await cluster.byRole();
  await cluster.destroy(member);
  if (cluster.isEtcd) await untilMembersCountAsHealthy();
  await using client = await cluster.connect([leader]);
  const { members } = await client.cluster.list();
  await client.cluster.remove(members.find(({ name }) => name === member.name)!.id);
  await client.cluster.add([member.peerUrl], { isLearner: true });
  member.bootstrapFlags = [`--initial-cluster=${cluster.initialCluster}`, "--initial-cluster-state=existing"];
  cluster.start(member);
  return member;
}

/** Starts members that have lost their machines, to restore the cluster's size for the next scenario. */
async function regrow(cluster: DoctorCluster, survivor: DoctorMember, lost: readonly DoctorMember[]): Promise<void> {
  const { stdout } = await runInProcess([...cluster.flags("root", [survivor]), "token", "create"]);
  for (const member of lost) {
    member.bootstrapFlags = joinFlagsOf(stdout.toString());
    cluster.start(member);
  }
}

const victimValue = "a value that a disk will corrupt";
/** The CRC-32 polynomial. XOR with it changes a row without changing the row's checksum. */
const undetectedMask = [0x41, 0x06, 0x71, 0xdb, 0x01];

/** Writes the key `victim`, stops a member, and XORs every copy of the value in its store with `mask`. */
async function corrupt(cluster: DoctorCluster, member: DoctorMember, mask: readonly number[]): Promise<void> {
  await using client = await cluster.connect([member]);
  await client.kv.put("victim", victimValue);
  await cluster.stop(member);
  const names = readdirSync(member.volume.folder, { recursive: true }) as string[];
  for (const name of names.filter((candidate) => candidate.endsWith("data.mdb"))) {
    const path = join(member.volume.folder, name);
    const bytes = readFileSync(path);
    for (let at = bytes.indexOf(victimValue); at >= 0; at = bytes.indexOf(victimValue, at + 1))
      for (const [offset, byte] of mask.entries()) bytes[at + offset]! ^= byte;
    writeFileSync(path, bytes);
  }
}

export const memberScenarios: readonly Scenario[] = [
  {
    title: "a member is down",
    isForEtcd: true,
    async run(cluster) {
      await cluster.kill(cluster.member("m1"));
      const dead = (await cluster.diagnose(memberDown(cluster)))("member.dead");
      assert.equal(dead.advice, undefined);
      cluster.start(cluster.member(quoted(dead, /^(\S+) is unreachable .* Start it\./)));
    },
  },
  {
    title: "a member is lost permanently",
    isInCi: true,
    isForEtcd: true,
    async run(cluster) {
      await cluster.destroy(cluster.member("m1"));
      const codes = memberDown(cluster);
      await replace(cluster, (await cluster.diagnose(codes))(codes[1]!));
    },
  },
  {
    title: "a member was wiped and has no credential to rejoin",
    async run(cluster) {
      const member = cluster.member("m2");
      await cluster.destroy(member);
      cluster.start(member);
      await member.process?.exited;
      await replace(cluster, (await cluster.diagnose(memberDown(cluster)))("member.rejoin"));
    },
  },
  {
    title: "the member at the first endpoint is paused",
    isForEtcd: true,
    async run(cluster) {
      await cluster.member("m1").process?.suspend();
      const found = await cluster.diagnose(["member.unresponsive", "quorum.bare"]);
      cluster.member(quoted(found("member.unresponsive"), /^(\S+) accepts .* Resume/)).process?.resume();
    },
  },
  {
    title: "two followers are partitioned",
    isInCi: true,
    async run(cluster) {
      const [leader, first, second] = await cluster.byRole();
      cluster.network.block(first.name, second.name);
      cluster.network.block(second.name, first.name);
      const { text } = (await cluster.diagnoseUnder(leader, ["peer.partitioned"]))("peer.partitioned");
      assert.match(text, new RegExp(`^${first.name} and ${second.name} .* Repair the network between them`));
      cluster.network.heal();
    },
  },
  {
    title: "a firewall blocks one direction between two followers",
    async run(cluster) {
      const [leader, first, second] = await cluster.byRole();
      cluster.network.block(second.name, first.name);
      const { text } = (await cluster.diagnoseUnder(leader, ["peer.oneWay"]))("peer.oneWay");
      assert.match(text, new RegExp(`^${second.name} cannot connect to ${first.name} at ${first.peerUrl}.* Allow`));
      cluster.network.heal();
    },
  },
  {
    title: "the leader is partitioned from both followers",
    async run(cluster) {
      const [leader] = await cluster.byRole();
      cluster.network.isolate(leader.name, "both");
      const found = await cluster.diagnose(["leader.partitioned", "peer.partitioned", "peer.partitioned"]);
      assert.equal(found("leader.partitioned").values["member"], leader.name);
      // From this side alone, a partition looks like the loss of a majority. Forcing a new cluster would split it.
      await cluster.diagnose(["endpoint.leaderless", "endpoint.peers", "quorum.unknown"], cluster.loginFlags([leader]));
      cluster.network.heal();
    },
  },
  {
    title: "a member advertises the wrong client URL",
    isForEtcd: true,
    async run(cluster) {
      const [port] = await freePorts(1);
      await cluster.restart(cluster.member("m3"), `--advertise-client-urls=https://127.0.0.1:${port}`);
      await cluster.diagnose(["member.elsewhere"]);
      const hidden = (await cluster.diagnose(["member.hidden"], cluster.loginFlags([cluster.member("m1")])))(
        "member.hidden",
      );
      await cluster.restart(cluster.member(quoted(hidden, /^(\S+) is running .* Correct its --advertise-client-urls/)));
    },
  },
  {
    title: "a member was added but never started",
    isForEtcd: true,
    async run(cluster) {
      if (cluster.isEtcd) await untilMembersCountAsHealthy();
      await using client = await cluster.connect();
      await client.cluster.add([`http://127.0.0.1:${await freePorts(1)}`], { isLearner: true });
      // A user without the root role cannot search all keys for queues, and is told to log in as root.
      const diagnosis = cluster.isEtcd
        ? await cluster.diagnose(["member.unstarted"], cluster.loginFlags())
        : await cluster.diagnose(["member.unstarted", "workloads.unread"], cluster.flags("app"));
      await cluster.run(diagnosis("member.unstarted"));
    },
  },
  {
    title: "a learner has caught up but is never promoted",
    isForEtcd: true,
    run: async (cluster) => promote(cluster, await demote(cluster)),
  },
  {
    title: "a learner is down",
    async run(cluster) {
      const learner = await demote(cluster);
      await cluster.diagnose(["learner.ready", "quorum.bare", "quorum.even"]);
      await cluster.destroy(learner);
      const others = cluster.members.filter((member) => member !== learner);
      await cluster.run((await cluster.diagnose(["learner.dead", "quorum.bare", "quorum.even"]))("learner.dead"));
      await cluster.diagnose(["quorum.bare", "quorum.even"], cluster.loginFlags(others));
      await regrow(cluster, others[0]!, [learner]);
    },
  },
  {
    title: "the member at the first endpoint has the alarm CORRUPT",
    async run(cluster) {
      const member = cluster.member("m1");
      await using client = await cluster.connect([member]);
      const { header } = await client.kv.put("victim", victimValue);
      await client.maintenance.raiseAlarm({ memberId: header.memberId, alarm: "CORRUPT" });
      await replace(cluster, (await cluster.diagnose(["store.corruptRejoin"]))("store.corruptRejoin"));
      await cluster.assertHealthy();
      assert.equal((await client.kv.get("victim"))?.value, victimValue);
    },
  },
  {
    title: "the quorum is lost, and the survivor was restarted",
    async run(cluster) {
      for (const member of cluster.members) await cluster.kill(member);
      cluster.start(cluster.member("m3"));
      const found = await cluster.diagnose([
        "endpoint.dead",
        "endpoint.dead",
        "endpoint.leaderless",
        "endpoint.peers",
        "quorum.force",
      ]);
      const running = quoted(found("endpoint.leaderless"), /at (\S+) is running.* Start the members that are down/);
      for (const member of cluster.members) if (member.clientUrl !== running) cluster.start(member);
    },
  },
  {
    title: "the quorum is lost temporarily",
    isForEtcd: true,
    async run(cluster) {
      const down = cluster.members.slice(1);
      for (const member of down) await cluster.kill(member);
      const codes = ["member.dead", "member.dead", "quorum.lost", "quorum.force", "leader.none"] as const;
      assert.match(
        (await cluster.diagnose(codes, cluster.flags("root")))("quorum.lost").text,
        /Start the members that are down/,
      );
      for (const member of down) cluster.start(member);
    },
  },
  {
    title: "the quorum is lost permanently",
    async run(cluster) {
      const lost = cluster.members.slice(0, 2);
      for (const member of lost) await cluster.destroy(member);
      const codes = ["member.dead", "member.dead", "quorum.lost", "quorum.force", "leader.none"] as const;
      const force = (await cluster.diagnose(codes, cluster.flags("root")))("quorum.force");
      await cluster.run(force);
      const survivor = cluster.member(quoted(force, /start (\S+) once with/));
      await cluster.restart(survivor, quoted(force, /once with (--[\w-]+)/), "--max-session-ttl=0");
      await cluster.diagnose(["quorum.single"], cluster.loginFlags([survivor]));
      await regrow(cluster, survivor, lost);
    },
  },
];

/** They need a cluster of their own, because doctor reports a repair for a day. */
export const repairScenarios: readonly Scenario[] = Object.entries({
  "has diverged": undetectedMask,
  "has a corrupt record": [1],
}).map(
  ([problem, mask]): Scenario => ({
    title: `the data of a member ${problem}, and the member repairs itself`,
    async run(cluster) {
      const member = cluster.member("m3");
      await corrupt(cluster, member, mask);
      cluster.start(member, "--corrupt-check-time=1s");
      await member.process?.waitForOutput("deleted the data that was set aside", 120_000);
      cluster.wasRepaired = true;
      assert.equal((await cluster.diagnose(["store.repaired"]))("store.repaired").values["member"], "m3");
      await using client = await cluster.connect([member]);
      assert.equal((await client.kv.get("victim"))?.value, victimValue);
    },
  }),
);
