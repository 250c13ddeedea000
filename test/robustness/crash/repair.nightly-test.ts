// Flips bits in the files of real members under traffic. Each member must heal without a command, and give no wrong
// answer. The positions are never printed, because some of them crash LMDB.
import assert from "node:assert/strict";
import { closeSync, openSync, readdirSync, readFileSync, statSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { currentGeneration } from "../../../server/core/storage/generations.ts";
import { segmentDataStart } from "../../../server/core/wal/segment.ts";
import { iterations } from "../../support/iterations.ts";
import { randomSeed } from "../../support/seed.ts";
import { readyText } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { RepairCluster, sampleKeys, sampleValueOf } from "./repair-cluster.ts";

const random = createRandom(randomSeed());

function flip(path: string, offsets: readonly number[]): void {
  const [bytes, mask] = [readFileSync(path), 1 << random.below(8)];
  const descriptor = openSync(path, "r+");
  for (const at of offsets) writeSync(descriptor, Buffer.of(bytes[at]! ^ mask), 0, 1, at);
  closeSync(descriptor);
}

const storeOf = (cluster: RepairCluster, index: number): string =>
  join(currentGeneration(join(cluster.memberDir(index), "store")), "data.mdb");
const repairsOf = (cluster: RepairCluster, index: number): number =>
  cluster.outputOf(index).split('"msg":"set the corrupt data aside').length - 1;

/** Damages a member, and resolves with whether the damage is certain to need a repair. */
type Damage = (cluster: RepairCluster, index: number) => Promise<boolean>;

/** Flips a bit in every copy of a text while the member runs, and reads the key from that member. */
const inRow =
  (textOf: (key: string) => string): Damage =>
  async (cluster, index) => {
    const key = sampleKeys[random.below(sampleKeys.length)]!;
    const [path, text] = [storeOf(cluster, index), textOf(key)];
    // A restart flushes the rows.
    await cluster.holdDown(index, "SIGTERM");
    await cluster.launch(index).waitForOutput(readyText);
    const client = await cluster.connect([index]);
    const [file, offset] = [readFileSync(path, "latin1"), random.below(text.length)];
    flip(
      path,
      [...file.matchAll(new RegExp(text, "g"))].map((match) => match.index + offset),
    );
    const answer = await client.kv.get(key).catch((error: unknown) => error as Error);
    if (!(answer instanceof QuorateError)) assert.equal((answer as { value?: string })?.value, sampleValueOf(key));
    return true;
  };

const whileStopped =
  (damage: (cluster: RepairCluster, index: number) => boolean): Damage =>
  async (cluster, index) => {
    await cluster.holdDown(index, "SIGKILL");
    const needsRepair = damage(cluster, index);
    cluster.launch(index);
    return needsRepair;
  };

const inFile = (pathOf: (cluster: RepairCluster, index: number) => string, needsRepair = true): Damage =>
  whileStopped((cluster, index) => {
    const path = pathOf(cluster, index);
    flip(path, [random.below(statSync(path).size)]);
    return needsRepair;
  });
const inMemberFile = (name: string, needsRepair = true): Damage =>
  inFile((cluster, index) => join(cluster.memberDir(index), name), needsRepair);

/** The flip may be in free space. Three crashes then make the member verify all of its store. */
const anywhereInStore: Damage = async (cluster, index) => {
  const path = storeOf(cluster, index);
  await cluster.holdDown(index, "SIGTERM");
  flip(path, [random.below(statSync(path).size)]);
  for (let crashes = 0; crashes < 3; crashes++) {
    cluster.launch(index);
    await waitFor("the member serves", () => cluster.processes[index]!.at(-1)!.output.includes(readyText), 180_000);
    await cluster.holdDown(index, "SIGKILL");
  }
  cluster.launch(index);
  return false;
};

const damages: Record<string, Damage> = {
  "a key": inRow((key) => key),
  "a value": inRow(sampleValueOf),
  "the WAL": whileStopped((cluster, index) => {
    const dir = cluster.walDir(index);
    const path = join(dir, readdirSync(dir).find((name) => name.endsWith(".log"))!);
    // The segment of a member that has just rejoined is almost empty, but has its first frame.
    flip(path, [segmentDataStart + random.below(16)]);
    return true;
  }),
  "identity.json": inMemberFile("identity.json"),
  "the store": anywhereInStore,
  "directories.json": inMemberFile("directories.json"),
  "owner.json": inFile((cluster, index) => join(cluster.walDir(index), "owner.json")),
  "rejoin.json": inMemberFile("rejoin.json", false),
  "the directory lock": whileStopped((cluster, index) => {
    for (const name of ["lock.mdb", "data.mdb"]) {
      const path = join(cluster.memberDir(index), "holder", name);
      const used = [...readFileSync(path).entries()].flatMap(([at, byte]) => (byte === 0 ? [] : [at]));
      flip(path, [used[random.below(used.length)]!]);
    }
    return false;
  }),
};

// A cluster grants three repairs per hour. Successive clusters rotate the damages through the members and settings.
const kinds = Object.keys(damages);
for (let round = 0; round < iterations(3, 10); round++) {
  const chosen = [0, 1, 2].map((step) => kinds[(3 * round + step + Math.floor(round / 3)) % kinds.length]!);
  test(`cluster ${round} heals from a flipped bit in ${chosen.join(", then in ")}`, async (t) => {
    await using cluster = await RepairCluster.start(tempDir(t), round % 2 === 1);
    for (const kind of chosen) {
      const index = random.below(3);
      const [before, startedMs] = [repairsOf(cluster, index), performance.now()];
      const needsRepair = await damages[kind]!(cluster, index);
      if (needsRepair)
        await waitFor(`a repair of ${kind}`, () => repairsOf(cluster, index) > before, 120_000).catch((error: Error) =>
          assert.fail(`${error.message}\n${cluster.outputOf(index).slice(-4000)}`),
        );
      await cluster.waitUntilHealed();
      await cluster.verify();
      const repairs = repairsOf(cluster, index) - before;
      t.diagnostic(`${kind}: ${repairs} repairs, healed in ${Math.round(performance.now() - startedMs)} ms`);
    }
    t.diagnostic(`longest time without an acknowledged write: ${Math.round(cluster.maxWriteGapMs)} ms`);
    const repairs = [0, 1, 2].map((index) => repairsOf(cluster, index));
    const doctor = await cluster.command("doctor -w json");
    assert.equal(doctor.split('"store.repaired"').length - 1, repairs.filter((count) => count > 0).length, doctor);
  });
}
