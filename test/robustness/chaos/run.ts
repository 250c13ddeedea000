// One chaos run: starts a cluster, runs clients under faults, and checks the results.
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { sleep } from "../../support/wait.ts";
import { audit } from "./audit.ts";
import { Cluster, failpointMember } from "./cluster/cluster.ts";
import { degradations } from "./faults/degradations.ts";
import type { Fault, FaultScene, Lane } from "./faults/fault.ts";
import { membershipFaults } from "./faults/membership-faults.ts";
import { networkFaults } from "./faults/network-faults.ts";
import { processFaults } from "./faults/process-faults.ts";
import { compareStores } from "./store-digest.ts";
import { judge, type Verdict } from "./verdict.ts";
import { type ClientOptions, runReader, runSdkClient, runWireClient } from "./workload/clients.ts";
import { LeaseHolders, leaseKeyPrefix } from "./workload/lease-holders.ts";
import { Oracle } from "./workload/oracle.ts";
import { Recorder } from "./workload/recorder.ts";
import { Follower } from "./workload/watcher.ts";

export const allFaults: readonly Fault[] = [...processFaults, ...networkFaults, ...membershipFaults, ...degradations];

/** The number of clients of each kind. */
export interface Clients {
  readonly sdk: number;
  readonly wire: number;
  readonly readers: number;
  readonly holders: number;
  /** The maximum delay between a client's requests. */
  readonly thinkMs: number;
}

export interface CampaignOptions {
  readonly seed: number;
  /** A lane runs longer if needed to try each of its faults once, so that coverage does not depend on machine speed. */
  readonly durationMs: number;
  /** Members of the cluster. Default 3. */
  readonly size?: number;
  readonly faults?: readonly Fault[];
  /** The maximum delay between faults in a lane. */
  readonly restMs?: number;
  readonly clients?: Clients;
  /** An additional client, used to test that the checks detect a bug. */
  readonly besides?: (options: ClientOptions) => Promise<void>;
  readonly program?: (name: string) => readonly string[] | undefined;
  readonly onProgress?: (progress: Progress) => void;
}

export interface Progress {
  readonly elapsedMs: number;
  readonly operations: number;
  readonly faults: ReadonlyMap<string, number>;
  /** A description of the active faults. */
  readonly current: string;
}

export interface Report extends Verdict {
  readonly seed: number;
  readonly seconds: number;
  readonly faults: { readonly [kind: string]: number };
  readonly snapshotsInstalled: number;
  readonly leaderChanges: number;
  /** How often a follower got a hint that its leader had exited. */
  readonly leaderSuspicions: number;
}

const clientsDefault: Clients = { sdk: 4, wire: 5, readers: 4, holders: 4, thinkMs: 60 };
const smallDiskName = "m3";
const smallDiskBytes = 384 * 1024 * 1024;
const leaseEndMs = 60_000;
const allSeenMs = 60_000;

export async function runCampaign(options: CampaignOptions): Promise<Report> {
  const startedMs = performance.now();
  const random = createRandom(options.seed);
  await using cluster = await Cluster.start({
    size: options.size ?? 3,
    args: ["--snapshot-catchup-entries", "400"],
    smallDisk: { name: smallDiskName, sizeBytes: smallDiskBytes },
    // One member runs the production program, without failpoints.
    program: options.program ?? ((name) => (name === smallDiskName ? undefined : [failpointMember])),
  });
  const run = new Run(cluster, random, options, startedMs);
  return await run.play();
}

class Run {
  readonly #cluster: Cluster;
  readonly #random: SeededRandom;
  readonly #options: CampaignOptions;
  readonly #startedMs: number;
  readonly #recorder = new Recorder();
  readonly #truth = new Oracle();
  readonly #counts = new Map<string, number>();
  readonly #current = new Map<Lane, string>();
  readonly #stopClients = new AbortController();
  readonly #stopWatches = new AbortController();
  readonly #holders: LeaseHolders;
  readonly #followers: readonly Follower[];
  readonly #problems: string[] = [];

  constructor(cluster: Cluster, random: SeededRandom, options: CampaignOptions, startedMs: number) {
    this.#cluster = cluster;
    this.#random = random;
    this.#options = options;
    this.#startedMs = startedMs;
    this.#holders = new LeaseHolders({ cluster, recorder: this.#recorder, random: random.fork("holders") });
    this.#followers = [0, 1, 2].map(
      (at) =>
        new Follower({
          name: `watch ${at}`,
          cluster,
          random: random.fork(`watch ${at}`),
          signal: this.#stopWatches.signal,
          wantsPrevious: at === 1,
          onRevision: (changes, now) => {
            if (!this.#truth.note(changes)) return;
            for (const { kind, keyValue } of changes.changes)
              if (kind === "delete" && keyValue.key.startsWith(leaseKeyPrefix))
                this.#holders.onKeyGone(keyValue.key, now);
          },
        }),
    );
  }

  async play(): Promise<Report> {
    const watching = this.#followers.map((follower) => follower.run());
    const asking = this.#startClients();
    const endMs = performance.now() + this.#options.durationMs;
    const progress = setInterval(() => this.#tellProgress(), 1000);
    await Promise.all([this.#injectFaults("members", endMs), this.#injectFaults("network", endMs)]);
    this.#current.clear();
    await this.#cluster.heal();
    await this.#injectFaults("liveness", 0);
    const healedAt = this.#recorder.now;
    // Keep the clients running without faults, to show that service has recovered.
    await sleep(2000);
    this.#stopClients.abort();
    await Promise.all(asking);
    await this.#untilLeasesEnd();
    await this.#untilAllSeen();
    const endedAt = this.#recorder.now;
    this.#stopWatches.abort();
    await Promise.all(watching);
    clearInterval(progress);
    const compacted = Math.max(0, ...this.#truth.compactions.map(({ revision }) => revision));
    try {
      this.#problems.push(...(await audit(this.#cluster, this.#truth, compacted)));
      this.#problems.push(...(await compareStores(this.#cluster, this.#truth.completeTo, compacted)));
    } catch (error) {
      this.#problems.push(`the members could not be compared: ${(error as Error).message}`);
    }
    for (const { name, how, logTail } of this.#cluster.unexpectedEnds)
      this.#problems.push(`${name} exited unexpectedly with ${how}:\n${logTail}`);
    const verdict = judge({
      recorder: this.#recorder,
      truth: this.#truth,
      followers: this.#followers,
      holders: this.#holders,
      healedAt,
      endedAt,
    });
    const logs = this.#cluster.logs().join("\n");
    return {
      seed: this.#options.seed,
      seconds: Math.round((performance.now() - this.#startedMs) / 1000),
      faults: Object.fromEntries(this.#counts),
      snapshotsInstalled: logs.split("installed snapshot").length - 1,
      leaderChanges: new Set([...logs.matchAll(/"role":"leader","term":(\d+)/g)].map(([, term]) => term)).size,
      leaderSuspicions: logs.split("leader refused a connection").length - 1,
      ...verdict,
      problems: [...this.#problems, ...verdict.problems],
    };
  }

  #startClients(): readonly Promise<void>[] {
    const { sdk, wire, readers, holders, thinkMs } = this.#options.clients ?? clientsDefault;
    const { signal } = this.#stopClients;
    const of = (name: string): ClientOptions => ({
      cluster: this.#cluster,
      recorder: this.#recorder,
      random: this.#random.fork(name),
      signal,
      thinkMs,
    });
    const each = (count: number, start: (at: number) => Promise<void>) =>
      Array.from({ length: count }, (_, at) => start(at));
    return [
      ...each(sdk, (at) => runSdkClient(`s${at}`, of(`s${at}`))),
      ...each(wire, (at) => runWireClient(`w${at}`, of(`w${at}`))),
      ...each(readers, (at) => runReader(`r${at}`, of(`r${at}`))),
      ...each(holders, (at) => this.#holders.run(`h${at}`, signal)),
      ...(this.#options.besides === undefined ? [] : [this.#options.besides(of("besides"))]),
    ];
  }

  /** Injects a lane's faults sequentially until `endMs`. */
  async #injectFaults(lane: Lane, endMs: number): Promise<void> {
    const random = this.#random.fork(lane);
    const faults = (this.#options.faults ?? allFaults).filter((fault) => fault.lane === lane);
    const scene: FaultScene = {
      cluster: this.#cluster,
      random,
      recorder: this.#recorder,
      truth: this.#truth,
      knownTo: () => Math.min(this.#truth.completeTo, (this.#followers[0] as Follower).nextRevision - 1),
    };
    const draw = createDraw(faults, random);
    for (let drawn = 0; drawn < faults.length || (performance.now() < endMs && faults.length > 0); drawn++) {
      const fault = draw();
      this.#current.set(lane, fault.kind);
      try {
        const done = await fault.run(scene);
        if (done !== undefined) this.#counts.set(fault.kind, (this.#counts.get(fault.kind) ?? 0) + 1);
      } catch (error) {
        this.#problems.push(`${fault.kind}: ${(error as Error).message}`);
        return;
      }
      this.#current.set(lane, "");
      await sleep(random.below(this.#options.restMs ?? 1500));
    }
  }

  /** Waits for all leases to expire after renewals have stopped. */
  async #untilLeasesEnd(): Promise<void> {
    const endMs = performance.now() + leaseEndMs;
    while (performance.now() < endMs) {
      // Include leases whose grant response was lost: an expiry during the audit would make members differ.
      const answer = await this.#cluster.callAny("Lease/LeaseLeases", {});
      const left = (answer as { readonly leases: readonly unknown[] } | undefined)?.leases.length;
      if (this.#holders.alive === 0 && left === 0) return;
      await sleep(200);
    }
  }

  async #untilAllSeen(): Promise<void> {
    const endMs = performance.now() + allSeenMs;
    while (performance.now() < endMs) {
      // The read is linearizable, so no member has a later revision.
      const answer = await this.#cluster.callAny("KV/Range", { key: Buffer.from("k"), countOnly: true }, 10_000);
      const header = (answer as { readonly header: { readonly revision: bigint } } | undefined)?.header;
      const revision = header === undefined ? Number.POSITIVE_INFINITY : Number(header.revision);
      if (this.#followers.every(({ nextRevision }) => nextRevision > revision)) return;
      await sleep(100);
    }
  }

  #tellProgress(): void {
    this.#options.onProgress?.({
      elapsedMs: performance.now() - this.#startedMs,
      operations: this.#recorder.operations.length,
      faults: this.#counts,
      current: [...this.#current.values()].filter((kind) => kind !== "").join(" and "),
    });
  }
}

/** Draws faults by weight, but uses every kind once before repeating any. */
function createDraw(faults: readonly Fault[], random: SeededRandom): () => Fault {
  let round = [...faults];
  return () => {
    if (round.length === 0) round = faults.flatMap((fault) => Array.from({ length: fault.weight ?? 1 }, () => fault));
    return round.splice(random.below(round.length), 1)[0] as Fault;
  };
}
