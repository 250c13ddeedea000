// Three Consul servers on loopback.
import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../support/free-ports.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch, mustRun } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { type Site, type System, serverOptions, settleMs } from "./system.ts";

const host = "127.0.0.1";

export async function startConsul({ workDir, started }: Site): Promise<System> {
  const directory = (await mustRun(join(repositoryRoot, "scripts/get-program"), ["consul"])).stdout.trim();
  const program = join(directory, "consul");
  const free = await freePorts(12);
  const members = [0, 4, 8].map((i) => ({
    http: free[i]!,
    dns: free[i + 1]!,
    server: free[i + 2]!,
    serf_lan: free[i + 3]!,
  }));
  const processes = members.map((ports, index) => {
    const dataDir = mkdtempSync(join(workDir, "consul-"));
    const config = {
      server: true,
      bootstrap_expect: members.length,
      node_name: `m${index + 1}`,
      data_dir: dataDir,
      bind_addr: host,
      client_addr: host,
      ports: { ...ports, serf_wan: -1, grpc: -1 },
      retry_join: members.map(({ serf_lan }) => `${host}:${serf_lan}`),
      retry_interval: "1s",
      disable_update_check: true,
      log_level: "warn",
      // The value for production. It shortens elections, and has no effect on durability.
      performance: { raft_multiplier: 1 },
      // All clients have one IP address here.
      limits: { http_max_conns_per_client: 10_000 },
    };
    const file = join(dataDir, "config.json");
    writeFileSync(file, JSON.stringify(config));
    const child = launch(program, ["agent", `-config-file=${file}`], serverOptions);
    started.push(child);
    return child;
  });
  await Promise.all(processes.map((child) => child.waitForOutput("Consul agent running!")));
  const leaderAddress = async ({ http }: { http: number }): Promise<unknown> =>
    (await fetch(`http://${host}:${http}/v1/status/leader`)).json();
  return {
    version: (await mustRun(program, ["version"])).stdout.split("\n")[0]!.replace(" v", " "),
    suspend: () => Promise.all(processes.map((child) => child.suspend())),
    async resume() {
      for (const child of processes) child.resume();
      await sleep(settleMs);
      let leader: (typeof members)[number] | undefined;
      await waitFor("Consul has a leader that accepts sessions", async () => {
        const addresses = await Promise.all(members.map(leaderAddress));
        leader = members.find(({ server }) => addresses.every((address) => address === `${host}:${server}`));
        if (leader === undefined) return false;
        const response = await fetch(`http://${host}:${leader.http}/v1/health/state/passing?consistent`);
        const checks = await response.text();
        return response.ok && checks.match(/"serfHealth"/g)?.length === members.length;
      });
      const urlOf = ({ http }: { http: number }): string => `http://${host}:${http}`;
      const followers = members.filter((member) => member !== leader).map(urlOf);
      return { kind: "consul", endpoint: urlOf(leader!), followers, directory, dnsPort: leader!.dns };
    },
  };
}
