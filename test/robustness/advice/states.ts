// The kinds of damage, and the moments in a member's life at which an operator may force a new cluster from it.
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { currentGeneration } from "../../../server/core/storage/generations.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { isSegmentName, segmentDataStart } from "../../../server/core/wal/segment.ts";
import { setAside } from "../../../server/lifecycle/datadir/set-aside.ts";
import { joinFlagsOf } from "../../support/secure-cluster.ts";
import { readyText } from "../../support/server-under-test.ts";
import { succeeds } from "../../support/succeeds.ts";
import { waitFor } from "../../support/wait.ts";
import { type Cluster, copyTree, type Machine, oldKeys, timeoutMs, valueOfKey } from "./cluster.ts";

const storeOf = ({ memberDir }: Machine): string => join(currentGeneration(join(memberDir, "store")), "data.mdb");
const walOf = ({ walDir, memberDir }: Machine): string => walDir ?? join(memberDir, "log");
const segmentsOf = (machine: Machine): string[] =>
  readdirSync(walOf(machine))
    .filter(isSegmentName)
    .map((name) => join(walOf(machine), name));

function edit(path: string, change: (bytes: Buffer) => void): void {
  const bytes = readFileSync(path);
  change(bytes);
  writeFileSync(path, bytes);
}

/** Zeroes all frames that the older copy lacks. */
function zeroWalEnd(machine: Machine, cluster: Cluster): void {
  const path = segmentsOf(machine).at(-1)!;
  const older = readFileSync(path.replace(machine.home, cluster.olderCopyOf(machine))).subarray(0, 2 ** 20);
  edit(path, (bytes) => bytes.fill(0, older.findLastIndex((byte) => byte !== 0) + 1));
}

export async function putOlderCopyBack(machine: Machine, cluster: Cluster): Promise<void> {
  machine.deleteData();
  for (const dir of machine.dirs) await copyTree(join(cluster.olderCopyOf(machine), basename(dir)), dir);
}

const damagedKey = oldKeys[7]!;

interface Damage {
  readonly losesEntries?: boolean;
  /** Whether the member shuts down gracefully before, which flushes its store. */
  readonly isFlushed?: true;
  readonly apply: (machine: Machine, cluster: Cluster) => void | Promise<void>;
}

export const damages = {
  "a bad page": {
    apply: (machine) =>
      edit(storeOf(machine), (bytes) => {
        const value = valueOfKey(damagedKey);
        for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value)) bytes.write("T", at);
      }),
  },
  "a corrupt WAL frame": {
    apply: (machine) => edit(segmentsOf(machine)[0]!, (bytes) => void (bytes[segmentDataStart + 9]! ^= 1)),
  },
  "a zeroed end of the WAL": { losesEntries: true, apply: zeroWalEnd },
  "a WAL that ends before the store": { losesEntries: true, isFlushed: true, apply: zeroWalEnd },
  "an empty store file": { losesEntries: true, apply: (machine) => writeFileSync(storeOf(machine), "") },
  "a deleted store file": { losesEntries: true, apply: (machine) => rmSync(storeOf(machine)) },
  "deleted WAL segments": {
    losesEntries: true,
    apply: (machine) => {
      for (const path of segmentsOf(machine)) rmSync(path);
    },
  },
  "a deleted WAL directory": { losesEntries: true, apply: (machine) => rmSync(walOf(machine), { recursive: true }) },
  "an older copy": { losesEntries: true, apply: putOlderCopyBack },
  "a wiped data directory": { losesEntries: true, apply: ({ dataDir }) => rmSync(dataDir, { recursive: true }) },
  "wiped directories": { losesEntries: true, apply: (machine) => machine.deleteData() },
} satisfies Record<string, Damage>;

export type DamageName = keyof typeof damages;

/** Leaves the member stopped. */
export async function damage(cluster: Cluster, machine: Machine, name: DamageName): Promise<void> {
  const { losesEntries = false, isFlushed, apply }: Damage = damages[name];
  await machine.stop(isFlushed ? "SIGTERM" : "SIGKILL");
  await apply(machine, cluster);
  machine.hasLostEntries = losesEntries;
}

/** Starts a damaged member, and resolves once it has found the damage or has missed it. */
export async function startDamaged(cluster: Cluster, machine: Machine, name: DamageName): Promise<void> {
  machine.start();
  const hasFound = (): boolean =>
    !machine.isRunning || /"msg":"(waiting (to|for a majority)|found a corrupt|[^"]*repair)/.test(machine.output);
  await waitFor("the member has started", () => hasFound() || machine.output.includes(readyText), timeoutMs);
  if (name !== "a bad page") return;
  await using client = await cluster.connect([machine]);
  const read = async (): Promise<boolean> => {
    await succeeds(client.kv.get(damagedKey, { timeout: 1000 }));
    return hasFound();
  };
  await waitFor("the member has read the bad page", read, timeoutMs, 100);
}

async function quarantine(cluster: Cluster, machine: Machine, name: DamageName): Promise<void> {
  await damage(cluster, machine, name);
  await startDamaged(cluster, machine, name);
  // If the leader has changed meanwhile, no member witnesses a loss.
  const isMissed = (): boolean => machine.hasLostEntries && machine.output.includes(readyText);
  const isOver = (): boolean => machine.has("quarantine.json") || machine.has("previous") || !machine.isRunning;
  await waitFor("the member is quarantined", () => isOver() || isMissed(), timeoutMs);
  await machine.stop();
}

async function setDataAside(_: Cluster, machine: Machine): Promise<void> {
  await machine.stop();
  await setAside({ disk: systemDisk, dir: machine.memberDir, walDir: machine.walDir });
}

/** Leaves a learner that has sent its first messages, but has received none. */
async function joinUnreachable(machine: Machine): Promise<void> {
  machine.start([], machine.unadvertisedUrl);
  const path = join(machine.memberDir, "directories.json");
  const isRegistered = (): boolean => existsSync(path) && /"isIntroduced": ?true/.test(readFileSync(path, "utf8"));
  await waitFor("the learner has registered its directory", isRegistered, timeoutMs, 50);
  await machine.stop();
}

async function prepareJoin(cluster: Cluster, machine: Machine): Promise<void> {
  await machine.stop();
  machine.deleteData();
  const flags = joinFlagsOf(await cluster.must("quorate token create", othersOf(cluster, machine)));
  machine.role = [...machine.role.filter((word) => word.startsWith("--initial-cluster")), ...flags];
}

export const othersOf = ({ machines }: Cluster, machine: Machine): Machine[] =>
  machines.filter((other) => other !== machine);

/** Leaves the member stopped. */
type Moment = (cluster: Cluster, machine: Machine) => Promise<void>;

/** The steps of a repair. A move to a new address passes the later ones with intact data. */
export const repairMoments = {
  "quarantined for a bad page": (cluster, machine) => quarantine(cluster, machine, "a bad page"),
  "quarantined for lost entries": (cluster, machine) => quarantine(cluster, machine, "an older copy"),
  "with half of its data set aside": async (cluster, machine) => {
    await setDataAside(cluster, machine);
    for (const name of ["identity.json", "store"])
      renameSync(join(machine.memberDir, "previous", name), join(machine.memberDir, name));
    writeFileSync(join(machine.memberDir, "setting-aside"), "");
  },
  "with its data set aside": setDataAside,
  "with corrupt data set aside": async (cluster, machine) => {
    await damage(cluster, machine, "a corrupt WAL frame");
    await setDataAside(cluster, machine);
  },
  "rejoined, before its first entry": async (cluster, machine) => {
    await setDataAside(cluster, machine);
    await joinUnreachable(machine);
  },
  "rejoined and caught up": async (cluster, machine) => {
    await setDataAside(cluster, machine);
    await machine.start().waitForOutput(readyText, timeoutMs);
    await machine.stop();
  },
} satisfies Record<string, Moment>;

export const moments: Record<string, Moment> = {
  intact: (_, machine) => machine.stop(),
  "just bootstrapped, before its first flush": async (_, machine) => {
    await machine.stop();
    const dir = join(machine.memberDir, "store");
    rmSync(dir, { recursive: true });
    await new LmdbStore({ dir, clock: systemClock, metrics: noMetrics }).close();
  },
  ...repairMoments,
  ...Object.fromEntries(
    Object.keys(damages).map((name): [string, Moment] => [
      `with ${name}`,
      (cluster, machine) => damage(cluster, machine, name as DamageName),
    ]),
  ),
  "joined, before its first entry": async (cluster, machine) => {
    await prepareJoin(cluster, machine);
    await joinUnreachable(machine);
  },
  "just joined": async (cluster, machine) => {
    await prepareJoin(cluster, machine);
    await machine.start().waitForOutput("joined the cluster as a learner", timeoutMs);
    await machine.stop();
  },
  removed: async (cluster, machine) => {
    const { members } = JSON.parse(await cluster.must("quorate member list -w json --hex"));
    const { ID } = members.find(({ name }: Machine) => name === machine.name);
    const remove = async (): Promise<boolean> =>
      (await cluster.shell(`quorate member remove ${ID}`, othersOf(cluster, machine))).status === 0;
    // The leader rejects a removal until it has been connected to the others for a while.
    await waitFor("the member is removed", async () => !machine.isRunning || (await remove()), timeoutMs, 1000);
    await waitFor("the member exits", () => !machine.isRunning, timeoutMs);
  },
  superseded: async (cluster, machine) => {
    for (const each of cluster.machines) await each.stop();
    await othersOf(cluster, machine)[0]!.start(["--force-new-cluster"]).waitForOutput(readyText, timeoutMs);
    await machine.start().waitForExit(timeoutMs);
  },
};

/** Creates the file that acts as `--force-new-cluster`. */
export function createForceFile({ memberDir }: Machine): void {
  mkdirSync(memberDir, { recursive: true });
  writeFileSync(join(memberDir, "force-new-cluster"), "");
}
