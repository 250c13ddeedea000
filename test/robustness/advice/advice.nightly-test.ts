// Whatever doctor, a log line or a runbook advises must work. Each case breaks a cluster of real processes, and an
// operator then carries out the advice. `TEST_QUORATE_MAIN` selects another build, with its runbooks.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { isLongRun } from "../../support/iterations.ts";
import { waitFor } from "../../support/wait.ts";
import { Cluster, type Machine, type Shape, timeoutMs } from "./cluster.ts";
import { Operator, type Source } from "./operator.ts";
import { followLostQuorum } from "./runbooks.ts";
import {
  createForceFile,
  type DamageName,
  damage,
  damages,
  moments,
  othersOf,
  repairMoments,
  startDamaged,
} from "./states.ts";

interface Case {
  readonly title: string;
  readonly run: (operator: Operator) => Promise<void>;
}

/** The full product takes hours. `TEST_ADVICE_CASES` selects from it by a pattern for "SUITE: TEST". */
const selection = new RegExp(process.env["TEST_ADVICE_CASES"] ?? "");
const damageNames = Object.keys(damages) as DamageName[];
const sources: readonly Source[] = ["log", "doctor", "runbook"];

/** The founder comes first, because its command differs. A loss shows only while the leader stays, so it is a follower. */
async function chooseVictims(cluster: Cluster): Promise<[Machine, Machine]> {
  const [first, second, last] = cluster.machines as [Machine, Machine, Machine];
  const { members } = JSON.parse(await cluster.must("quorate member list -w json --hex"));
  const { ID } = members.find(({ name }: Machine) => name === last.name);
  const leads = async (): Promise<boolean> =>
    (await last.metric("etcd_server_is_leader")) === 1 ||
    (await cluster.shell(`quorate move-leader ${ID}`)).status === 0;
  await waitFor("the last member leads", leads, timeoutMs, 200);
  await waitFor("a write succeeds", () => cluster.write(), timeoutMs, 100);
  for (const machine of [first, second]) await waitFor("it has the write", () => machine.isHealthy(), timeoutMs, 100);
  return [first, second];
}

async function recoverWithoutLoss(operator: Operator, source: Source): Promise<void> {
  await operator.recover(source, true);
  assert(!operator.mayHaveLostWrites, "a recovery that may lose writes was advised for one damaged member");
  await operator.verify(true);
}

const oneDamaged = (name: DamageName, source: Source, hasForceFile = false): Case => ({
  title: `one member has ${name}${hasForceFile ? " and a stray force-new-cluster file" : ""}; ${source}`,
  async run(operator) {
    const { cluster } = operator;
    const [victim] = await chooseVictims(cluster);
    await damage(cluster, victim, name);
    await waitFor("a write succeeds", () => cluster.write(), timeoutMs, 100);
    if (hasForceFile) createForceFile(victim);
    await startDamaged(cluster, victim, name);
    await recoverWithoutLoss(operator, source);
  },
});

/** The first remedy must work, whatever flags and files the member has. */
const lostData = (name: DamageName): Case => ({
  title: `one stopped member has ${name}; the first remedy of doctor`,
  async run(operator) {
    const [victim] = await chooseVictims(operator.cluster);
    await damage(operator.cluster, victim, name);
    await operator.replaceLostData(victim);
    await operator.verify(true);
  },
});

const twoDamaged = (first: DamageName, second: DamageName, source: Source): Case => ({
  title: `one member has ${first}, another ${second}; ${source}`,
  async run(operator) {
    const { cluster } = operator;
    const [one, other] = await chooseVictims(cluster);
    await damage(cluster, one, first);
    await startDamaged(cluster, one, first);
    await one.stop();
    await damage(cluster, other, second);
    await startDamaged(cluster, other, second);
    one.start();
    await operator.recover(source, false);
    await operator.verify(true);
  },
});

const duringRepair = (moment: string, second: DamageName | undefined, source: Source): Case => ({
  title: `one member is ${moment}${second === undefined ? "" : `, another has ${second}`}; ${source}`,
  async run(operator) {
    const { cluster } = operator;
    const [one, other] = await chooseVictims(cluster);
    await moments[moment]!(cluster, one);
    if (second !== undefined) {
      await damage(cluster, other, second);
      await startDamaged(cluster, other, second);
    }
    one.start();
    if (second === undefined) return recoverWithoutLoss(operator, source);
    await operator.recover(source, false);
    await operator.verify(true);
  },
});

/** At these moments, the member's directories hold all acknowledged writes. */
const isComplete = (moment: string): boolean =>
  /^(intact|just bootstrapped|rejoined|superseded)|its data set aside/.test(moment);

const forced = (moment: string, forcesWith: Operator["forcesWith"]): Case => ({
  title: `the ${forcesWith} forces the last survivor, ${moment}`,
  async run(operator) {
    const { cluster } = operator;
    const [survivor] = await chooseVictims(cluster);
    await moments[moment]!(cluster, survivor);
    await Promise.all(othersOf(cluster, survivor).map((machine) => machine.lose()));
    operator.forcesWith = forcesWith;
    await followLostQuorum(operator, survivor);
    await operator.recover("log", false);
    await operator.verify(isComplete(moment));
  },
});

const lastSurvivor = (moment: string, source: Source): Case => ({
  title: `the last survivor is ${moment}; ${source}`,
  async run(operator) {
    const { cluster } = operator;
    const [survivor] = await chooseVictims(cluster);
    await moments[moment]!(cluster, survivor);
    await Promise.all(othersOf(cluster, survivor).map((machine) => machine.lose()));
    survivor.start();
    await operator.recover(source, false);
    await operator.verify(isComplete(moment));
  },
});

const single = (name: DamageName, source: Source): Case => ({
  title: `the only member has ${name}; ${source}`,
  async run(operator) {
    const [machine] = operator.cluster.machines as [Machine];
    await damage(operator.cluster, machine, name);
    await startDamaged(operator.cluster, machine, name);
    await operator.recover(source, false);
    await operator.verify(false);
  },
});

function allCases({ size }: Shape): Case[] {
  // A single member cannot tell these from a crash or from its first start, which are stated limits.
  const detected = damageNames.filter((name) => !/zeroed|older|wiped/.test(name));
  if (size === 1) return sources.flatMap((source) => detected.map((name) => single(name, source)));
  const repairing = Object.keys(repairMoments);
  return [
    ...sources.flatMap((source) => [
      ...damageNames.map((name) => oneDamaged(name, source)),
      ...damageNames.map((name) => twoDamaged(name, name, source)),
      ...damageNames.filter((name) => name !== "a bad page").map((name) => twoDamaged(name, "a bad page", source)),
      ...repairing.flatMap((moment) => [
        duringRepair(moment, undefined, source),
        duringRepair(moment, "a bad page", source),
        duringRepair(moment, "an empty store file", source),
        lastSurvivor(moment, source),
      ]),
    ]),
    ...damageNames.map((name) => oneDamaged(name, "log", true)),
    ...damageNames.map(lostData),
    ...Object.keys(moments).flatMap((moment) => [forced(moment, "flag"), forced(moment, "file")]),
  ];
}

function check(shape: Shape, candidates: readonly Case[]): void {
  const name = `${shape.kind} cluster of ${shape.size}, ${shape.hasWalDir ? "with" : "without"} --wal-dir`;
  const cases = candidates.filter(({ title }) => selection.test(`${name}: ${title}`));
  if (cases.length === 0) return;
  describe(name, () => {
    const cluster = new Cluster(shape);
    before(() => cluster.build());
    after(() => cluster[Symbol.asyncDispose]());
    for (const { title, run } of cases) {
      test(title, async (t) => {
        await cluster.reset();
        const operator = new Operator(cluster);
        await run(operator).catch((error: Error) => {
          operator.faults.add(error.message);
          for (const { name, output } of cluster.machines) t.diagnostic(`${name}: ${output.slice(-2500)}`);
        });
        t.diagnostic(`steps: ${operator.steps.join("; ")}`);
        assert(operator.faults.size === 0, [...operator.faults].map((fault) => `fault: ${fault}`).join("\n"));
      });
    }
  });
}

if (isLongRun) {
  for (const size of [3, 1] as const)
    for (const kind of size === 1 ? (["init", "static"] as const) : (["init", "join", "static"] as const))
      for (const hasWalDir of [false, true]) check({ kind, size, hasWalDir }, allCases({ kind, size, hasWalDir }));
} else {
  check({ kind: "init", size: 3, hasWalDir: true }, [
    oneDamaged("a deleted WAL directory", "log"),
    lostData("a wiped data directory"),
    forced("rejoined, before its first entry", "flag"),
  ]);
  check({ kind: "static", size: 3, hasWalDir: false }, [
    twoDamaged("a bad page", "a bad page", "doctor"),
    lostData("a wiped data directory"),
    forced("with a bad page", "file"),
  ]);
}
