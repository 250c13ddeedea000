// Three members of Quorate or etcd.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../sdk/index.ts";
import { Cluster } from "../realistic/cluster.ts";
import type { BenchTarget } from "../target.ts";
import { type Site, type System, settleMs } from "./system.ts";

export async function startMembers(target: BenchTarget, directory: string, site: Site): Promise<System> {
  const setup = { target, mode: "plain", workDir: site.workDir, driverProgram: "" } as const;
  const cluster = await Cluster.plan(setup, 3);
  site.started.push(cluster);
  const { members } = cluster;
  await Promise.all(members.map((member) => member.start()));
  const endpoints = members.map(({ endpoint }) => endpoint);
  return {
    version: target.version.replace(" Version:", ""),
    suspend: () => Promise.all(members.map((member) => member.pause())),
    async resume() {
      for (const member of members) member.resume();
      await sleep(settleMs);
      await lead(endpoints[0]!).catch((cause: unknown) => {
        const { exitCause, log } = members[0]!;
        const state = exitCause === null ? "is running" : `has exited with ${exitCause}`;
        throw new Error(`failed to resume ${target.name}: its first member ${state}\n${log.slice(-4000)}`, { cause });
      });
      return { kind: target.kind, endpoint: endpoints[0]!, followers: endpoints.slice(1), directory };
    },
  };
}

/** The same member must lead in every turn, because V8 has optimized a leader's code only there. */
async function lead(endpoint: string): Promise<void> {
  await using client = await connect({ endpoints: endpoint, requestTimeout: "30s" });
  // A linearizable read waits for an election to end.
  await client.kv.get("bench");
  const { leaderId, header } = await client.maintenance.status();
  if (leaderId === header.memberId) return;
  const { members } = await client.cluster.list();
  await using leader = await connect(members.find(({ id }) => id === leaderId)!.clientUrls);
  await leader.maintenance.moveLeader(header.memberId);
  await client.kv.get("bench");
}
