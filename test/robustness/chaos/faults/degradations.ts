// Conditions that must not stop a cluster. Each is applied on its own, and fails unless every member keeps serving.
import { checkLiveness, saturateLinks, stallReaders } from "../liveness.ts";
import { askWire } from "../workload/send.ts";
import { between, type Fault, type FaultScene } from "./fault.ts";

/** Enough attempts for the cluster to recover from the faults before. */
const recoveryAttempts = 30;

function degradation(kind: string, run: (scene: FaultScene) => Promise<string>): Fault {
  return {
    kind,
    lane: "liveness",
    async run(scene) {
      await checkLiveness(scene.cluster, scene.recorder, recoveryAttempts);
      try {
        return await run(scene);
      } finally {
        scene.cluster.network.heal();
      }
    },
  };
}

const slowLinks = degradation("liveness: slow links", async ({ cluster, recorder, random }) => {
  const roundTripMs = between(random, 280, 400);
  cluster.network.shape({ roundTripMs });
  await checkLiveness(cluster, recorder);
  return `a round trip of ${roundTripMs} ms`;
});

const saturatedLinks = degradation("liveness: saturated links", async ({ cluster, recorder, random }) => {
  const megabits = between(random, 20, 100);
  cluster.network.shape({ roundTripMs: 2, bytesPerSecond: (megabits * 1e6) / 8 });
  await using _bulk = await saturateLinks(cluster, 8, 1_000_000);
  await checkLiveness(cluster, recorder);
  return `${megabits} Mbit/s`;
});

const stalledReaders = degradation("liveness: stalled readers", async ({ cluster, recorder }) => {
  // Large enough that ranges are read in steps and watch queues fill up.
  const overwrite = async (round: number): Promise<void> => {
    for (let at = 0; at < 8; at++) {
      const request = { kind: "put", key: `stalled/${at}`, value: `${round}`.padEnd(256 * 1024), lease: 0n } as const;
      const { wire } = cluster.members[at % cluster.members.length]!;
      await recorder.record("overwriter", request, () => askWire(wire, request, 10_000));
    }
  };
  await overwrite(1);
  const readers = await Promise.all(cluster.members.map((member) => stallReaders(member)));
  try {
    await overwrite(2);
    await checkLiveness(cluster, recorder);
  } finally {
    for (const reader of readers) reader[Symbol.dispose]();
  }
  return "on every member";
});

export const degradations: readonly Fault[] = [slowLinks, saturatedLinks, stalledReaders];
