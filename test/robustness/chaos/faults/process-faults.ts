// Process faults: kills, pauses, repeated short pauses and graceful restarts.

import { sleep } from "../../../support/wait.ts";
import { anyMember, between, chooseRole, type Fault, type FaultScene } from "./fault.ts";

/** A restarted member may need longer than this if a network fault also prevents a quorum. */
const readyMsMax = 20_000;

function kill(role: "leader" | "follower", weight: number): Fault {
  return {
    kind: `kill ${role}`,
    lane: "members",
    weight,
    async run(scene) {
      const member = await chooseRole(scene, role);
      if (member === undefined) return undefined;
      await member.process.kill();
      const downMs = between(scene.random, 0, 2500);
      // Either the port refuses connections, which starts an early election, or a proxy hides the exit.
      await (scene.random.below(3) > 0 ? scene.cluster.network.refuse(member.name, downMs) : sleep(downMs));
      member.process.start();
      await member.process.untilReady(readyMsMax);
      return member.name;
    },
  };
}

const killAll: Fault = {
  kind: "kill all",
  lane: "members",
  async run({ cluster, random }) {
    const running = cluster.members.filter(({ process }) => process.state === "running");
    await Promise.all(running.map(({ process }) => process.kill()));
    await sleep(between(random, 0, 1000));
    for (const { process } of running) {
      process.start();
      await sleep(between(random, 0, 300));
    }
    await Promise.all(running.map(({ process }) => process.untilReady(readyMsMax)));
    return running.map(({ name }) => name).join();
  },
};

function freeze(role: "leader" | "follower", weight: number): Fault {
  return {
    kind: `freeze ${role}`,
    lane: "members",
    weight,
    async run(scene) {
      const member = await chooseRole(scene, role);
      if (member === undefined) return undefined;
      const frozenMs = between(scene.random, 200, 5000);
      await member.process.freeze();
      await sleep(frozenMs);
      member.process.thaw();
      return `${member.name} for ${frozenMs} ms`;
    },
  };
}

const stutter: Fault = {
  kind: "stutter",
  lane: "members",
  async run(scene) {
    const member = anyMember(scene);
    if (member === undefined) return undefined;
    for (let round = 0; round < 12; round++) {
      await member.process.freeze();
      await sleep(between(scene.random, 20, 250));
      member.process.thaw();
      await sleep(between(scene.random, 20, 100));
    }
    return member.name;
  },
};

const rollingRestart: Fault = {
  kind: "rolling restart",
  lane: "members",
  async run({ cluster }) {
    for (const { process } of cluster.members) {
      await process.stop();
      process.start();
      await process.untilReady(readyMsMax);
    }
    return cluster.members.map(({ name }) => name).join();
  },
};

/** Keeps a member down until it needs a snapshot. */
const fallBehind: Fault = {
  kind: "fall behind, snapshot",
  lane: "members",
  weight: 2,
  async run(scene) {
    const member = await chooseRole(scene, "follower");
    if (member === undefined) return undefined;
    await member.process.kill();
    await compact(scene);
    await sleep(between(scene.random, 3000, 5000));
    member.process.start();
    await member.process.untilReady(readyMsMax);
    // Sometimes kill it again during or just after the snapshot installation.
    if (scene.random.below(2) === 0) {
      await member.process.kill();
      member.process.start();
      await member.process.untilReady(readyMsMax);
    }
    return member.name;
  },
};

const moveLeader: Fault = {
  kind: "move leader",
  lane: "members",
  weight: 2,
  async run(scene) {
    const leader = await chooseRole(scene, "leader");
    const target = await chooseRole(scene, "follower");
    if (leader === undefined || target === undefined || leader === target) return undefined;
    await leader.wire.call("Maintenance/MoveLeader", { targetID: target.id }, { deadlineMs: 3000 });
    // Sometimes kill the transferee.
    if (scene.random.below(4) === 0) {
      await target.process.kill();
      target.process.start();
      await target.process.untilReady(readyMsMax);
    }
    return `${leader.name} to ${target.name}`;
  },
};

/** Defines a fault that is triggered by a failpoint signal. A lasting fault is reverted by a second signal. */
function trouble(kind: string, signal: NodeJS.Signals, lastsMs: readonly [number, number] | undefined): Fault {
  return {
    kind,
    lane: "members",
    async run(scene) {
      const leader = await chooseRole(scene, "leader");
      const chosen = scene.random.below(2) === 0 ? leader : anyMember(scene);
      const member = chosen?.hasFailpoints ? chosen : scene.cluster.members.find(({ hasFailpoints }) => hasFailpoints);
      if (member === undefined || !member.process.isReady) return undefined;
      const life = member.process.lives;
      process.kill(member.process.pid, signal);
      if (lastsMs === undefined) return member.name;
      await sleep(between(scene.random, ...lastsMs));
      // A restart has already cleared the failpoint.
      if (member.process.isReady && member.process.lives === life) process.kill(member.process.pid, signal);
      return member.name;
    },
  };
}

async function compact({ cluster, random, recorder, truth, knownTo }: FaultScene): Promise<string | undefined> {
  const revision = knownTo() - random.below(50);
  const last = truth.compactions.at(-1)?.revision ?? 1;
  const member = anyMember({ cluster, random } as FaultScene);
  if (revision <= last || member === undefined) return undefined;
  truth.noteCompaction(revision, recorder.now);
  await recorder.record("operator", { kind: "compact", revision }, async () => {
    const message = { revision: BigInt(revision), physical: random.below(2) === 0 };
    const answer = await member.wire.call("KV/Compact", message, { deadlineMs: 5000 });
    if (!("response" in answer)) return { kind: "unknown" };
    const { header } = answer.response as { readonly header: { readonly revision: bigint } };
    return { kind: "returned", result: { kind: "compact", revision: Number(header.revision) } };
  });
  return `to ${revision}`;
}

const compaction: Fault = { kind: "compaction", lane: "members", weight: 2, run: compact };

export const processFaults: readonly Fault[] = [
  kill("leader", 4),
  kill("follower", 2),
  killAll,
  freeze("leader", 3),
  freeze("follower", 1),
  stutter,
  rollingRestart,
  fallBehind,
  moveLeader,
  compaction,
  trouble("slow disk", "SIGWINCH", [1000, 5000]),
  trouble("event loop blocked", "SIGUSR2", undefined),
  trouble("wall clock jumps", "SIGIO", [200, 3000]),
];
