// The columns of the matrix. Each fault leaves the deployment healthy and working.
import { sleep, waitFor } from "../../../support/wait.ts";
import type { ClusterMember } from "../cluster/cluster.ts";
import type { Deployment } from "./deployment.ts";
import { eventsOf } from "./history.ts";

export interface TopologyFault {
  /** The name on the command line and in the history. */
  readonly name: string;
  readonly title: string;
  readonly needsProxy?: boolean;
  /** Uses all of the machine's CPU, so that no other row may be measured meanwhile. */
  readonly isExclusive?: boolean;
  run(deployment: Deployment): Promise<void>;
}

/**
 * How long the only proxy hangs or is cut off. A view has to report itself as stale within this time, and every session
 * has to survive it.
 */
const proxyOutageMs = 5000;
const proxyDowntimeMs = 2000;
const idleMs = 3000;
/** The documented time after which the cluster has ended the session of a process that stopped. */
const sessionExpiryMs = 17_000;

/** The connections to all members, which are those of the proxy if there is one. */
const connectionsOf = ({ cluster }: Deployment): number =>
  cluster.members.reduce((sum, { proxy }) => sum + proxy.connections, 0);

/**
 * Applies a fault to each member in turn, which reaches every client and stream wherever it is connected. The application
 * must recover while the fault lasts, and keep working when the member returns.
 */
function memberFault(
  name: string,
  title: string,
  inject: (member: ClusterMember, deployment: Deployment) => Promise<void> | void,
): TopologyFault {
  const run = async (deployment: Deployment): Promise<void> => {
    const { cluster, recorder } = deployment;
    for (const member of cluster.members) {
      recorder.record({ kind: "fault", fault: name, target: member.name, connections: member.proxy.connections });
      await Promise.all([inject(member, deployment), deployment.expectRecovery()]);
      await member.proxy.accept();
      await cluster.heal();
      await deployment.expectRecovery();
    }
  };
  return { name, title, run };
}

/** The application has no other endpoint, so it can recover only when `outage` has ended. */
function proxyFault(name: string, title: string, outage: (deployment: Deployment) => Promise<void>): TopologyFault {
  const run = async (deployment: Deployment): Promise<void> => {
    deployment.recorder.record({
      kind: "fault",
      fault: name,
      target: "the proxy",
      connections: connectionsOf(deployment),
    });
    await outage(deployment);
    await deployment.expectRecovery();
  };
  return { name, title, needsProxy: true, run };
}

/** Freezes the elected instance until the others have taken over its work, and resets its connection meanwhile. */
async function freezeApplication(deployment: Deployment): Promise<void> {
  const { cluster, instances, recorder } = deployment;
  // A leader that has just begun its term is still the leader when it freezes.
  const latestTerm = () => eventsOf(recorder, "held").findLast(({ resource }) => resource === "election");
  const previous = latestTerm()?.token;
  await waitFor("the next leader is elected", () => latestTerm()?.token !== previous, 60_000, 100);
  const leader = instances.find(({ name }) => name === latestTerm()?.source)!;
  const { name } = leader;
  const connections = connectionsOf(deployment);
  recorder.record({ kind: "fault", fault: "application-frozen", target: name, connections, frozenInstance: name });
  await leader.process.suspend();
  for (const { proxy } of cluster.members) proxy.cut();
  await deployment.expectRecovery({ without: name, delayMs: sessionExpiryMs });
  leader.process.resume();
  await deployment.expectRecovery();
}

async function burstAfterIdle(deployment: Deployment): Promise<void> {
  const instance = deployment.instances[0]!;
  const connections = connectionsOf(deployment);
  deployment.recorder.record({ kind: "fault", fault: "burst", target: instance.name, connections });
  await deployment.pause();
  await instance.send({ kind: "burst", idleMs, puts: deployment.options.burstPuts });
  await deployment.resume();
  await deployment.expectRecovery();
}

export const topologyFaults: readonly TopologyFault[] = [
  memberFault("member-hung", "Member hung", (member) => member.process.freeze()),
  memberFault("member-cut-off", "Member cut off", (member, { cluster }) =>
    cluster.network.isolate(member.name, "both"),
  ),
  memberFault("member-killed", "Member killed", async (member) => {
    await member.process.kill();
    await member.proxy.refuse();
  }),
  memberFault("member-restarted", "Member restarted", async (member) => {
    await member.process.stop();
    member.process.start();
  }),
  proxyFault("proxy-hung", "Proxy hung", async ({ proxy }) => {
    await proxy.freeze();
    await sleep(proxyOutageMs);
    proxy.thaw();
  }),
  // The proxy still accepts connections and answers pings, but reaches no member.
  proxyFault("proxy-cut-off", "Proxy cut off", async ({ cluster }) => {
    for (const { proxy } of cluster.members) proxy.blackhole();
    await sleep(proxyOutageMs);
    for (const { proxy } of cluster.members) proxy.heal();
  }),
  proxyFault("proxy-killed", "Proxy killed", async ({ proxy }) => {
    await proxy.kill();
    await sleep(proxyDowntimeMs);
    await proxy.start();
  }),
  proxyFault("proxy-restarted", "Proxy restarted", async ({ proxy }) => {
    await proxy.stop();
    await proxy.start();
  }),
  { name: "application-frozen", title: "Application frozen", run: freezeApplication },
  { name: "burst", title: "Burst", isExclusive: true, run: burstAfterIdle },
];
