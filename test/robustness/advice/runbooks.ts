// Carries out the numbered steps of the runbooks that come with the program under test. A step that is not known fails.
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { quorateProgram } from "../../support/paths.ts";
import { readyText } from "../../support/server-under-test.ts";
import { type Cluster, type Machine, timeoutMs } from "./cluster.ts";
import { othersOf } from "./states.ts";

export interface Advice {
  readonly code: string;
  readonly text: string;
  /** The member that the text is about. */
  readonly machine: Machine | undefined;
  readonly command?: string | undefined;
}

/** What the steps need from the operator; see operator.ts. */
interface Operator {
  readonly cluster: Cluster;
  readonly rejected: ReadonlySet<Machine>;
  readDoctor(): Promise<Advice[]>;
  startStopped(machines: readonly Machine[]): Promise<boolean>;
  replace(machine: Machine, text: string, running?: Machine[]): Promise<void>;
  beginLossyRecovery(chosen?: Machine): void;
  force(machine: Machine): Promise<boolean>;
}

function sectionOf(page: string, title: string): string {
  let root = dirname(quorateProgram);
  while (!existsSync(join(root, "docs"))) root = dirname(root);
  const sections = readFileSync(join(root, "docs", "operations", page), "utf8").split(/^#+ /m);
  return sections.find((section) => section.startsWith(`${title}\n`)) ?? assert.fail(`${page} lacks "${title}"`);
}

/** A step that resolves to false ends its procedure. */
type Step = readonly [pattern: RegExp, perform?: (text: string) => unknown];

async function follow(section: string, steps: readonly Step[]): Promise<void> {
  for (const [, item] of section.matchAll(/^\d+\. (.*(?:\n+ {3}.*)*)/gm)) {
    const text = item!.replace(/\s+/g, " ");
    const [, perform] = steps.find(([pattern]) => pattern.test(text)) ?? assert.fail(`unknown step: ${text}`);
    if ((await perform?.(text)) === false) return;
  }
}

/** Starts with the runbook of the alert that would fire. */
export async function followAlert(operator: Operator): Promise<void> {
  const { cluster } = operator;
  const healthy = await cluster.healthyMachines();
  if (await cluster.hasAlarm()) return followCorruptionAlarm(operator);
  if (healthy.length === 0) {
    return follow(sectionOf("runbooks.md", "QuorateNoQuorum"), [
      [/^If `quorate endpoint health` succeeds|^If a majority runs, .*cannot reach each other/],
      [/^Start the members that are down/, async () => !(await operator.startStopped(cluster.machines))],
      [/^Only if a majority is lost.* follow \[Losing the quorum\]/, () => followLostQuorum(operator)],
    ]);
  }
  const machine = cluster.machines.find((each) => !healthy.includes(each))!;
  await follow(sectionOf("runbooks.md", "QuorateMemberDown"), [
    [/^If `quorate endpoint health` succeeds|^Otherwise read the end of its log/],
    [/^Start it again/, async () => !(await operator.startStopped([machine]))],
    [
      /^If (it exits again, or its machine|its machine or its data) is lost, \[replace it\]/,
      () => followReplacement(operator, machine),
    ],
  ]);
}

function followReplacement(operator: Operator, machine: Machine): Promise<void> {
  const [, paragraph] = sectionOf("recovery.md", "Replacing a member").split("\n\n");
  assert.match(paragraph!, /^While the other members are a quorum, stop the member, .* start it with `--join`/s);
  return operator.replace(machine, paragraph!);
}

async function followCorruptionAlarm(operator: Operator): Promise<void> {
  const { cluster } = operator;
  const section = sectionOf("runbooks.md", "QuorateCorruptionAlarm");
  const { command, machine } = (await operator.readDoctor()).find(({ code }) => /^store\.(corrupt|div)/.test(code))!;
  if (!command?.includes("member remove")) {
    if (/\[Losing the quorum\]/.test(section)) return followLostQuorum(operator);
    assert.match(section, /If no majority agrees, or the cluster has one member, \[restore a backup\]/);
    return followRestore(operator);
  }
  await follow(section, [
    [/^Run `quorate alarm list`/, () => cluster.must("quorate alarm list")],
    [/^Save a snapshot from a member of the majority/],
    [/run the command that `quorate doctor` prints/, () => cluster.must(command)],
    [/^Move its data directory away.*\[add the member again\]/, () => followReplacement(operator, machine!)],
  ]);
}

/** @param first The survivor that the operator insists on. */
export async function followLostQuorum(operator: Operator, first?: Machine): Promise<void> {
  const { cluster } = operator;
  const section = sectionOf("recovery.md", "Losing the quorum");
  const survivors = cluster.machines.filter((machine) => !machine.isLost && !operator.rejected.has(machine));
  if (survivors.length === 0) {
    assert.match(sectionOf("recovery.md", "Losing all members"), /\[Restore the latest backup\]/);
    return followRestore(operator);
  }
  assert.match(section, /\*\*Writes that .* are lost\.\*\*/, "the runbook does not say what may be lost");
  let chosen = survivors[0]!;
  const choose = async (text: string): Promise<void> => {
    const rank = async (machine: Machine): Promise<number> =>
      /CORRUPT/.test(text) && machine.output.includes("found a corrupt record")
        ? -1
        : ((await machine.metric("etcd_debugging_mvcc_current_revision")) ?? -1);
    const ranks = await Promise.all(survivors.map(rank));
    chosen = first ?? survivors[ranks.indexOf(Math.max(...ranks))]!;
  };
  const force = async (text: string): Promise<boolean> => {
    if (await operator.force(chosen)) return true;
    // The operator who insists has only tried it.
    assert(first !== undefined || /If it rejects/.test(text), `the runbook's survivor failed: ${chosen.lastAdvice}`);
    return false;
  };
  const rejoin = async (text: string): Promise<void> => {
    for (const machine of othersOf(cluster, chosen)) await operator.replace(machine, text, [chosen]);
  };
  await follow(section, [
    [/^Do not restart the survivors yet|^Remove the flag from its configuration|^Run `quorate doctor`/],
    [/^Run `quorate endpoint status.* choose the one/, choose],
    [/^Back it up with `quorate snapshot save.* copy its data directory/, () => operator.beginLossyRecovery(chosen)],
    [/^Stop all survivors/, () => Promise.all(cluster.machines.map((machine) => machine.stop()))],
    [/^Start the chosen member with its usual flags.* `--force-new-cluster`/, force],
    [/^Run `quorate token create`\..* the printed flags/, rejoin],
    [/^Restart .*(resolver|go-kit|Kratos|other clients)/],
  ]);
}

export async function followRestore(operator: Operator): Promise<void> {
  const { cluster } = operator;
  const section = sectionOf("backup.md", "Restoring a snapshot");
  assert.match(section, /Everything written after the snapshot is lost/);
  const hasCas = ({ pkiDir }: Machine): boolean => !pkiDir || existsSync(join(pkiDir, "ca", "peer-ca-key.pem"));
  const chosen = cluster.machines.find(hasCas) ?? cluster.machines.find(({ isLost }) => isLost)!;
  const stop = async (): Promise<void> => {
    operator.beginLossyRecovery();
    for (const machine of cluster.machines) await machine.stop();
    for (const machine of cluster.machines) machine.moveDataAside();
  };
  const restore = (): Promise<string> => {
    const identity = chosen.pkiDir
      ? []
      : [`--name=${chosen.name} --initial-advertise-peer-urls=${chosen.urls.peerUrl}`];
    const key = hasCas(chosen) ? [] : [`--recovery-key-file=${cluster.recoveryKeyFile}`];
    const flags = [`--data-dir=${chosen.dataDir}`, "--max-session-ttl=0", ...chosen.dirFlags, ...identity, ...key];
    return cluster.must(`quorate snapshot restore ${cluster.backup} ${flags.join(" ")}`);
  };
  const start = (): Promise<void> => {
    if (chosen.pkiDir !== undefined) chosen.role = ["init"];
    chosen.isLost = false;
    return chosen.start().waitForOutput(readyText, timeoutMs);
  };
  const rejoin = async (): Promise<void> => {
    for (const machine of othersOf(cluster, chosen)) {
      rmSync(machine.pkiDir ?? join(machine.home, "state"), { recursive: true, force: true });
      await operator.replace(machine, "move; without `init`", [chosen]);
    }
  };
  await follow(section, [
    [/^Stop all members.* Move their data directories and any `--wal-dir` away/, stop],
    [/^Restore one member/, restore],
    [/^Start it with its usual flags/, start],
    [/^On the other machines, delete the \[rejoin file\].* start the members with `--join`/, rejoin],
    [/^Review the users|^Restart |^Once the new cluster has saved a backup/],
  ]);
}
