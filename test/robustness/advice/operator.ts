// An operator who does what the advice says, word for word, until the cluster is healthy.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import {
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { join } from "node:path";
import { joinFlagsOf } from "../../support/secure-cluster.ts";
import { readyText } from "../../support/server-under-test.ts";
import { succeeds } from "../../support/succeeds.ts";
import { waitFor } from "../../support/wait.ts";
import { type Cluster, copyTree, type Machine, oldKeys, timeoutMs, valueOfKey } from "./cluster.ts";
import { type Action, type Remedy, remediesIn, type Situation } from "./reading.ts";
import { type Advice, followAlert, followLostQuorum, followRestore } from "./runbooks.ts";
import { createForceFile, othersOf, startDamaged } from "./states.ts";

export type Source = "log" | "doctor" | "runbook";

type Offer = Advice & Remedy;

const maxRounds = 8;
/** Among alternatives, the operator prefers the one that loses least. */
const preference: readonly Action[] = [
  "start",
  "use an empty WAL directory",
  "run the command",
  "run the command and replace",
  "replace",
  "finish the move",
  "move back",
  "copy back",
  "start as it is",
  "force this member",
  "force an intact member",
  "follow the runbook",
  "restore",
  "wait",
];

const filesIn = (dirs: readonly string[]): string[] =>
  dirs
    .filter(existsSync)
    .flatMap((dir) => readdirSync(dir, { recursive: true, encoding: "utf8" }).map((name) => join(dir, name)))
    .filter((path) => statSync(path).isFile());

/** Locks, the spare segment, the count of crashes, the TLS marker and the request itself are not data. */
const isData = (path: string): boolean =>
  !/\/holder|lock[^/]*$|\/spare[^/]*$|\/run-\d$|requires-tls$|force-new-cluster$/.test(path);

function fingerprintOf({ dirs, pkiDir }: Machine): Record<string, string> {
  const paths = filesIn([...dirs, ...(pkiDir ? [join(pkiDir, "ca")] : [])]).filter(isData);
  return Object.fromEntries(paths.map((path) => [path, createHash("sha1").update(readFileSync(path)).digest("hex")]));
}

export class Operator {
  readonly cluster: Cluster;
  /** The members that have rejected `--force-new-cluster` permanently. */
  readonly rejected = new Set<Machine>();
  /** What the operator has done. */
  readonly steps: string[] = [];
  /** Wrong advice that the operator could get past. */
  readonly faults = new Set<string>();
  forcesWith: "flag" | "file" = "flag";
  readonly #started = new Set<Machine>();
  readonly #startedAsItIs = new Set<Machine>();
  /** Links to the files of the old data, from the moment at which writes may be lost. */
  readonly #links = new Map<string, string>();
  #mayHaveLostWrites = false;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** @param hasQuorum Whether a majority is intact, so that the cluster is certain to elect a leader. */
  async recover(source: Source, hasQuorum: boolean): Promise<void> {
    for (let round = 0; !(await this.#settle(hasQuorum || this.#isForced)); round++) {
      assert(round < maxRounds, "the advice goes in circles");
      const [logs, doctor] = [await this.#offersOf(this.#readLogs()), await this.#offersOf(await this.readDoctor())];
      // A rejection of the last step comes first, and doctor refers to the logs.
      const rejections = logs.filter(({ action }) => ["finish the move", "copy back"].includes(action));
      const preferred = { log: [logs], doctor: [doctor, logs.filter(({ action }) => action !== "wait")], runbook: [] };
      const offer = [rejections, ...preferred[source]]
        .map((offers) => this.#choose(offers))
        .find((found) => found !== undefined);
      this.steps.push(offer === undefined ? "runbook" : `${offer.code} (${offer.machine?.name}): ${offer.action}`);
      if (offer === undefined) await followAlert(this);
      else await this.#perform(offer);
    }
  }

  /** Follows only what doctor says about lost data, for a member that has not been started since the loss. */
  async replaceLostData(machine: Machine): Promise<void> {
    let advice: Advice | undefined;
    const isFound = async (): Promise<boolean> => {
      advice = (await this.readDoctor()).find(({ code }) => code === "member.rejoin");
      return advice !== undefined;
    };
    await waitFor("doctor advises on the member", isFound, timeoutMs, 250);
    const situation = { ...(await this.#situationOf(machine)), hasFailed: true };
    const remedy = remediesIn(advice!.text, situation).find(({ applies }) => applies);
    assert(remedy !== undefined, `no remedy for lost data: ${advice!.text}`);
    this.steps.push(`${advice!.code} (${machine.name}): ${remedy.action}`);
    await this.#perform({ ...advice!, ...remedy });
    assert(await this.#settle(true), `the advice failed: ${remedy.sentence} ${machine.lastAdvice}`);
  }

  get #isForced(): boolean {
    return this.cluster.machines.some(({ isRunning, output }) => isRunning && output.includes("forced a new single"));
  }

  /** Waits until the cluster is healthy, or needs the operator. Resolves to whether it is healthy. */
  async #settle(hasQuorum: boolean): Promise<boolean> {
    const { cluster } = this;
    let [healthy, quietPolls]: [Machine[], number] = [[], 0];
    const hasOpened = async (machine: Machine): Promise<boolean> =>
      !machine.isRunning || machine.output.includes('"msg":"waiting ') || (await machine.get("/livez")) !== undefined;
    const isSettled = async (): Promise<boolean> => {
      healthy = await cluster.healthyMachines();
      if (healthy.length > 0) return cluster.machines.every((each) => healthy.includes(each) || !each.isRunning);
      // Acting before an election would have succeeded is within the advice, so this count affects only the coverage.
      quietPolls = (await Promise.all(cluster.machines.map(hasOpened))).includes(false) ? 0 : quietPolls + 1;
      return !hasQuorum && quietPolls > 12;
    };
    await waitFor("the members have recovered or exited", isSettled, timeoutMs, 250);
    return healthy.length === cluster.machines.length;
  }

  #readLogs(): Advice[] {
    return this.cluster.machines
      .filter(({ isRunning, output }) => !isRunning || !output.includes(readyText) || output.includes("corrupt"))
      .map((machine) => ({ code: "log", text: machine.lastAdvice, machine }));
  }

  async readDoctor(): Promise<Advice[]> {
    const { stdout, stderr } = await this.cluster.shell("quorate doctor -w json --dial-timeout=3s");
    assert(stdout.startsWith("["), `doctor failed: ${stderr}`);
    const findings: readonly { code: string; text: string; advice?: string }[] = JSON.parse(stdout);
    return findings
      .filter(({ code }) => /^(member|quorum|store|learner|endpoint|leader|cluster)\./.test(code))
      .map(({ code, text, advice: command }) => {
        const isNamed = ({ name, urls }: Machine) =>
          new RegExp(`\\b(${name}|${urls.clientUrl}|${urls.peerUrl})\\b`).test(text);
        return { code, text, command, machine: this.cluster.machines.find(isNamed) };
      });
  }

  async #situationOf(machine: Machine | undefined): Promise<Situation> {
    const others = machine === undefined ? this.cluster.machines : othersOf(this.cluster, machine);
    return {
      hasQuorum: (await this.cluster.healthyMachines()).some((healthy) => others.includes(healthy)),
      hasOtherData: others.some((other) => other.has("identity.json")),
      hasFailed: machine !== undefined && (machine.isLost || this.#started.has(machine)),
    };
  }

  /** Also records advice that is wrong even if the operator follows another. */
  async #offersOf(advices: readonly Advice[]): Promise<Offer[]> {
    const offers: Offer[] = [];
    for (const advice of advices) {
      const situation = await this.#situationOf(advice.machine);
      const remedies = remediesIn(advice.text, situation);
      if (advice.code === "log" && advice.text !== "" && remedies.length === 0)
        this.faults.add(`an error without a remedy: ${advice.text}`);
      for (const remedy of remedies) {
        const { action, applies, sentence } = remedy;
        if (action === "put an older copy back" || (action === "start as it is" && advice.machine?.hasLostEntries))
          this.faults.add(`advice to start a member that has lost entries: ${sentence}`);
        else if (applies && action === "replace" && !situation.hasQuorum) {
          const fault = /empty/.test(sentence) ? "delete what may be the last copy" : "join a cluster without a quorum";
          this.faults.add(`advice to ${fault}: ${sentence}`);
        } else if (applies && action === "restore" && situation.hasQuorum)
          this.faults.add(`advice to restore a backup beside a working quorum: ${sentence}`);
        else if (applies) offers.push({ ...advice, ...remedy });
      }
    }
    return offers;
  }

  #choose(offers: readonly Offer[]): Offer | undefined {
    const isPossible = ({ action, machine }: Offer): boolean =>
      action !== "start" || this.#stoppedOf(machine ? [machine] : this.cluster.machines).length > 0;
    return preference.flatMap((action) => offers.filter((offer) => offer.action === action)).find(isPossible);
  }

  async #perform({ action, machine: subject, command, sentence, text }: Offer): Promise<unknown> {
    const machine = subject!;
    if (action.startsWith("force") || action === "move back") {
      if (!/are lost\.|recovery\.md/.test(text)) this.faults.add(`advice that omits what may be lost: ${sentence}`);
      if (command?.includes("snapshot save")) await this.cluster.must(command);
    }
    switch (action) {
      case "start":
        return this.startStopped(subject ? [subject] : this.cluster.machines);
      case "wait": {
        const hasNews = (): boolean => machine.lastAdvice !== text || machine.output.includes(readyText);
        return waitFor("the member has other advice", hasNews, timeoutMs, 250);
      }
      case "start as it is":
        await machine.stop();
        rmSync(join(machine.memberDir, "quarantine.json"));
        assert(!this.#startedAsItIs.has(machine), `the member is quarantined again: ${sentence}`);
        this.#startedAsItIs.add(machine);
        return startDamaged(this.cluster, machine, "a bad page");
      case "use an empty WAL directory":
        renameSync(machine.walDir!, join(mkdtempSync(join(machine.home, "aside-")), "wal"));
        return machine.start();
      case "run the command":
        return this.cluster.must(command!);
      case "run the command and replace":
        return this.#rejoin(machine, sentence, await this.cluster.must(command!));
      case "replace":
        return this.replace(machine, sentence);
      case "finish the move":
        await machine.start().waitForOutput('"msg":"waiting to join', timeoutMs);
        return followLostQuorum(this, machine);
      case "move back":
      case "copy back":
        await machine.stop();
        await (action === "move back" ? moveBack(machine) : copyBack(machine));
        return followLostQuorum(this, machine);
      case "force this member":
        await followLostQuorum(this, machine);
        return assert(!this.rejected.has(machine), `the advised command failed: ${sentence}: ${machine.lastAdvice}`);
      case "restore":
        return followRestore(this);
      default:
        return followLostQuorum(this, /, with \S+ as the survivor/.test(sentence) ? machine : undefined);
    }
  }

  #stoppedOf(machines: readonly Machine[]): Machine[] {
    return machines.filter((machine) => !machine.isRunning && !machine.isLost && !this.#started.has(machine));
  }

  /** Starts each member once with its usual command. Resolves to whether there was any to start. */
  async startStopped(machines: readonly Machine[]): Promise<boolean> {
    const stopped = this.#stoppedOf(machines);
    for (const machine of stopped) {
      this.#started.add(machine);
      machine.start();
    }
    return stopped.length > 0;
  }

  /** @param text Says what happens to the old data, and whether `init` stays in the command. */
  async replace(machine: Machine, text: string, running = othersOf(this.cluster, machine)): Promise<void> {
    const healthy = (await this.cluster.healthyMachines()).filter((each) => running.includes(each));
    await this.#rejoin(machine, text, await this.cluster.must("quorate token create", healthy[0] ? healthy : running));
  }

  async #rejoin(machine: Machine, text: string, tokenOutput: string): Promise<void> {
    await machine.stop();
    if (/\bmove\b/i.test(text)) machine.moveDataAside();
    else machine.deleteData();
    const isKept = (word: string): boolean =>
      word.startsWith("--initial-cluster") || (word === "init" && !/without `?init/.test(text));
    machine.role = [...machine.role.filter(isKept), ...joinFlagsOf(tokenOutput)];
    Object.assign(machine, { isLost: false, hasLostEntries: false });
    machine.start();
    const hasJoined = (): boolean => machine.output.includes(readyText) || !machine.isRunning;
    await waitFor("the replacement has joined", hasJoined, timeoutMs);
    assert(machine.isRunning, `the replacement failed to start: ${machine.lastAdvice}`);
  }

  /** From now on, the stores and WALs of all members but the chosen one must be kept: they may have the lost writes. */
  beginLossyRecovery(chosen?: Machine): void {
    this.#mayHaveLostWrites = true;
    const dir = mkdtempSync(join(this.cluster.dir, "links-"));
    this.#links.clear();
    const dirs = this.cluster.machines.filter((machine) => machine !== chosen).flatMap((machine) => machine.dirs);
    for (const path of filesIn(dirs).filter((each) => isData(each) && /\.(log|mdb)$/.test(each))) {
      this.#links.set(path, join(dir, String(this.#links.size)));
      linkSync(path, this.#links.get(path)!);
    }
  }

  /** Resolves to whether the member serves. Otherwise it must have exited without a change. */
  async force(machine: Machine): Promise<boolean> {
    const before = fingerprintOf(machine);
    if (this.forcesWith === "file") createForceFile(machine);
    const { closed } = machine.start(this.forcesWith === "flag" ? ["--force-new-cluster"] : []);
    const isWaiting = (): boolean => /"msg":"waiting (to|for a majority)/.test(machine.output);
    const isOver = (): boolean => !machine.isRunning || machine.output.includes(readyText) || isWaiting();
    await waitFor("the forced member serves or exits", isOver, timeoutMs / 2);
    assert(!isWaiting(), "the forced member waits for other members");
    if (machine.isRunning) {
      await using client = await this.cluster.connect([machine]);
      const hasData = async (): Promise<boolean> => (await client.kv.get(oldKeys[7]!)) !== undefined;
      assert(await hasData().catch(() => false), "the forced member runs, but does not serve the old data");
      return true;
    }
    await closed;
    const after = fingerprintOf(machine);
    const changed = Object.keys({ ...before, ...after }).filter((path) => before[path] !== after[path]);
    if (changed.length > 0) this.faults.add(`a rejected --force-new-cluster changed ${changed.join(", ")}`);
    if (!/try again/.test(machine.lastAdvice)) this.rejected.add(machine);
    return false;
  }

  /** @param hasIntactCopy Whether any member had all acknowledged writes. */
  async verify(hasIntactCopy: boolean): Promise<void> {
    const { cluster } = this;
    const expected = [...oldKeys, ...(hasIntactCopy || !this.#mayHaveLostWrites ? cluster.newKeys : [])];
    await waitFor("the application's write succeeds", () => cluster.write(), timeoutMs, 100);
    for (const machine of cluster.machines) {
      await using client = await cluster.connect([machine]);
      const values = new Map<string, string>();
      const read = async (): Promise<void> => {
        for await (const { key, value } of client.kv.scan({ prefix: "data/" })) values.set(key, value);
      };
      await waitFor(`${machine.name} serves`, () => succeeds(read()), timeoutMs, 100);
      const missing = [...expected, cluster.newKeys.at(-1)!].filter((key) => values.get(key) !== valueOfKey(key));
      assert(missing.length === 0, `${machine.name} lacks acknowledged writes: ${missing.join(", ")}`);
    }
    if ([...this.#links.values()].some((link) => statSync(link).nlink < 2))
      this.faults.add("the recovery deleted old data that may have had the lost writes");
  }

  get mayHaveLostWrites(): boolean {
    return this.#mayHaveLostWrites;
  }
}

function moveBack({ memberDir, walDir }: Machine): void {
  for (const from of [join(memberDir, "previous"), ...(walDir ? [join(walDir, "quorate-previous-wal")] : [])])
    for (const name of readdirSync(from)) renameSync(join(from, name), join(from, "..", name));
}

async function copyBack(machine: Machine): Promise<void> {
  const aside = machine.moveDataAside();
  mkdirSync(machine.dataDir);
  await copyTree(join(aside, "data", "member", "previous"), machine.memberDir);
  if (machine.walDir !== undefined) await copyTree(join(aside, "wal", "quorate-previous-wal"), machine.walDir);
}
