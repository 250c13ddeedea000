// Faults on peer and client connections: one-way and full partitions, latency, throttling, resets and truncated
// responses.

import { sleep } from "../../../support/wait.ts";
import { stallReaders } from "../liveness.ts";
import { anyMember, between, chooseRole, type Fault, type FaultScene } from "./fault.ts";

/** Picks either the leader or a random member. */
async function victim(scene: FaultScene) {
  return scene.random.below(2) === 0 ? await chooseRole(scene, "leader") : anyMember(scene);
}

/** Defines a temporary fault on the peer network. */
function disturbance(
  kind: string,
  weight: number,
  begin: (scene: FaultScene, name: string) => string | undefined,
): Fault {
  return {
    kind,
    lane: "network",
    weight,
    async run(scene) {
      const member = await victim(scene);
      if (member === undefined) return undefined;
      const what = begin(scene, member.name);
      const lastsMs = between(scene.random, 300, 5000);
      await sleep(lastsMs);
      scene.cluster.network.heal();
      return `${what ?? member.name} for ${lastsMs} ms`;
    },
  };
}

const isolate = disturbance("partition", 3, ({ cluster }, name) => {
  cluster.network.isolate(name, "both");
  return name;
});

const sendsNothing = disturbance("one-way partition, sends lost", 2, ({ cluster }, name) => {
  cluster.network.isolate(name, "sends");
  return name;
});

const hearsNothing = disturbance("one-way partition, receives lost", 2, ({ cluster }, name) => {
  cluster.network.isolate(name, "receives");
  return name;
});

const oneLink = disturbance("one link, one way", 2, ({ cluster, random }, name) => {
  const others = cluster.members.filter((member) => member.name !== name);
  const other = others[random.below(others.length)]?.name ?? name;
  const [from, to] = random.below(2) === 0 ? [name, other] : [other, name];
  cluster.network.drop(from, to);
  return `${from} to ${to}`;
});

const delay = disturbance("delay", 2, ({ cluster, random }, name) => {
  const delayMs = between(random, 10, 400);
  cluster.network.delay(name, delayMs);
  return `${name} by ${delayMs} ms`;
});

const narrow = disturbance("narrow link", 1, ({ cluster, random }, name) => {
  const bytesPerSecond = between(random, 5_000, 100_000);
  cluster.network.throttle(name, bytesPerSecond);
  return `${name} to ${bytesPerSecond} bytes a second`;
});

const resets: Fault = {
  kind: "peer connections reset",
  lane: "network",
  weight: 2,
  async run(scene) {
    const member = await victim(scene);
    if (member === undefined) return undefined;
    for (let round = 0; round < 3; round++) {
      // Reset either between frames or in the middle of one.
      if (scene.random.below(2) === 0) scene.cluster.network.reset(member.name);
      else scene.cluster.network.cutNext(member.name);
      await sleep(between(scene.random, 50, 400));
    }
    return member.name;
  },
};

/** A firewall rejects connections to a live member. If that is the leader, all followers get a false hint. */
const rejection: Fault = {
  kind: "peer connections rejected",
  lane: "network",
  weight: 2,
  async run(scene) {
    const member = await victim(scene);
    if (member === undefined) return undefined;
    const { network } = scene.cluster;
    // A leader that cannot reach its followers does not learn of the election, and keeps accepting requests.
    if (scene.random.below(2) === 0) network.isolate(member.name, "sends");
    const lastsMs = between(scene.random, 50, 2500);
    await network.refuse(member.name, lastsMs);
    network.heal();
    return `${member.name} for ${lastsMs} ms`;
  },
};

const clientResets: Fault = {
  kind: "client connections reset",
  lane: "network",
  weight: 2,
  async run(scene) {
    const member = anyMember(scene);
    if (member === undefined) return undefined;
    for (let round = 0; round < 3; round++) {
      // A request whose response is dropped may still have been applied.
      if (scene.random.below(2) === 0) member.proxy.cut();
      else member.proxy.cutNext(scene.random.below(2) === 0 ? "toClient" : "toServer");
      await sleep(between(scene.random, 50, 400));
    }
    return member.name;
  },
};

const clientSilence: Fault = {
  kind: "client connections silent",
  lane: "network",
  weight: 1,
  async run(scene) {
    const member = anyMember(scene);
    if (member === undefined) return undefined;
    member.proxy.blackhole(scene.random.below(2) === 0 ? "toClient" : "both");
    await sleep(between(scene.random, 500, 4000));
    member.proxy.heal();
    return member.name;
  },
};

const stalledReaders: Fault = {
  kind: "client stops reading",
  lane: "network",
  async run(scene) {
    const member = anyMember(scene);
    if (member === undefined) return undefined;
    using _readers = await stallReaders(member);
    await sleep(between(scene.random, 500, 4000));
    return member.name;
  },
};

export const networkFaults: readonly Fault[] = [
  isolate,
  sendsNothing,
  hearsNothing,
  oneLink,
  delay,
  narrow,
  resets,
  rejection,
  clientResets,
  clientSilence,
  stalledReaders,
];
