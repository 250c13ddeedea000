// Three ZooKeeper servers on loopback, from Debian's package.
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { firstMissing } from "../../compat/interop/prepare.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launch } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { UsageError } from "../options.ts";
import { type Site, type System, serverOptions, settleMs } from "./system.ts";

const host = "127.0.0.1";
const jars = ["/usr/share/java/zookeeper.jar", "/usr/share/java/slf4j-simple.jar"];

export async function startZooKeeper({ workDir, started }: Site): Promise<System> {
  if (!jars.every(existsSync) || firstMissing("java") !== undefined) {
    const remedy = "run apt-get install libzookeeper-java default-jre-headless, or omit it from --systems";
    throw new UsageError(`failed to start ZooKeeper: it or Java is not installed; ${remedy}`);
  }
  const free = await freePorts(9);
  const clientPorts = free.slice(0, 3);
  const processes = clientPorts.map((clientPort, index) => {
    const dataDir = mkdtempSync(join(workDir, "zookeeper-"));
    const config = [
      `dataDir=${dataDir}`,
      `clientPort=${clientPort}`,
      `clientPortAddress=${host}`,
      ...[1, 2, 3].map((id) => `server.${id}=${host}:${free[2 + id]}:${free[5 + id]}`),
      "admin.enableServer=false",
      "tickTime=2000",
      "initLimit=10",
      // An hour, so that the leader outlasts a suspension.
      "syncLimit=1800",
      // All clients have one IP address here.
      "maxClientCnxns=0",
    ];
    const file = join(dataDir, "zoo.cfg");
    writeFileSync(file, config.join("\n"));
    writeFileSync(join(dataDir, "myid"), String(index + 1));
    const main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
    const child = launch("java", ["-cp", jars.join(":"), main, file], serverOptions);
    started.push(child);
    return child;
  });
  await Promise.all(processes.map((child) => child.waitForOutput(/Peer state changed: \w+ - broadcast/)));
  const statusOf = (port: number): Promise<string> => text(connect(port, host).end("srvr"));
  return {
    version: `ZooKeeper ${/version: ([\d.]+)/.exec(await statusOf(clientPorts[0]!))![1]}`,
    suspend: () => Promise.all(processes.map((child) => child.suspend())),
    async resume() {
      for (const child of processes) child.resume();
      await sleep(settleMs);
      let leader = -1;
      await waitFor("ZooKeeper has a leader", async () => {
        leader = (await Promise.all(clientPorts.map(statusOf))).findIndex((status) => status.includes("Mode: leader"));
        return leader !== -1;
      });
      const urls = clientPorts.map((port) => `tcp://${host}:${port}`);
      return { kind: "zookeeper", endpoint: urls[leader]!, followers: urls.toSpliced(leader, 1) };
    },
  };
}
