// Runs the commands in session.txt with quorate or with etcd's tools, and returns their results.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram, repositoryRoot } from "../../../support/paths.ts";
import { launch, type TestProcess } from "../../../support/process.ts";
import { type CommandResult, normalizeResult } from "../commands/etcdctl-rows.ts";
import {
  cleanEnvironment,
  longTimeouts,
  type ProcessResult,
  runInProcess,
  runProgram,
  runQuorate,
} from "../run-program.ts";
import { shellWords } from "../shell-words.ts";
import { curl } from "./curl.ts";
import { Machine, type ServerProgram } from "./machine.ts";

/** The programs that run the session. */
export interface Tools {
  readonly server: ServerProgram;
  /** Paths of etcdctl and etcdutl; undefined for quorate. */
  readonly etcd?: { readonly etcdctl: string; readonly etcdutl: string };
}

export interface Step {
  /** The line's source text. */
  readonly text: string;
  readonly at: string;
  readonly command: string;
  readonly input: string;
  readonly isEventual: boolean;
  readonly maxLines: number | undefined;
  readonly isBackground: boolean;
  readonly ourFlags: string;
}

const lineForm =
  /^(?<eventually>eventually )?(?<at>\w+)\$ (?<command>.*?)(?: <<< (?<input>.*?))?(?: \| head -(?<lines>\d+))?(?<background> &)?(?: # ours: (?<ours>.*))?$/;

export function readSteps(): readonly Step[] {
  return readFileSync(join(repositoryRoot, "test/tools/cli/tutorial/session.txt"), "utf8")
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((text) => {
      const found = lineForm.exec(text)?.groups;
      if (found === undefined) throw new Error(`session.txt: invalid line: ${text}`);
      return {
        text,
        at: found["at"]!,
        command: found["command"]!,
        input: shellWords(found["input"] ?? "")[0] ?? "",
        isEventual: found["eventually"] !== undefined,
        maxLines: found["lines"] === undefined ? undefined : Number(found["lines"]),
        isBackground: found["background"] !== undefined,
        ourFlags: found["ours"] ?? "",
      };
    });
}

/** Generous timeouts, so that a busy machine does not corrupt a recording. */
const etcdTimeouts = { ETCDCTL_DIAL_TIMEOUT: "20s", ETCDCTL_COMMAND_TIMEOUT: "30s" };

/** `etcdctl check perf` takes a minute. */
const commandTimeoutMs = 180_000;

const founders = ["m1", "m2", "m3"];
/** The initial cluster in each member's configuration file. */
const clusters: { readonly [name: string]: readonly string[] } = {
  m1: founders,
  m2: founders,
  m3: founders,
  m4: [...founders, "m4"],
  r1: ["r1"],
};

export class Session implements AsyncDisposable {
  readonly #tools: Tools;
  readonly #machines = new Map<string, Machine>();
  readonly #variables = new Map<string, string>();
  readonly #workDir: string;
  #background: Running | undefined;

  private constructor(tools: Tools, workDir: string) {
    this.#tools = tools;
    this.#workDir = workDir;
    this.#variables.set("dir", workDir);
  }

  static async begin(tools: Tools): Promise<Session> {
    const session = new Session(tools, mkdtempSync(join(tmpdir(), "quorate-test-tutorial-")));
    const names = Object.keys(clusters);
    const ports = await freePorts(names.length * 2);
    const peerUrl = (name: string): string => `http://127.0.0.1:${ports[names.indexOf(name) * 2 + 1]}`;
    for (const name of names) {
      const clientUrl = `http://127.0.0.1:${ports[names.indexOf(name) * 2]}`;
      const machine = new Machine(tools.server, {
        name,
        workDir: session.#workDir,
        clientUrl,
        peerUrl: peerUrl(name),
        initialCluster: clusters[name]!.map((each) => `${each}=${peerUrl(each)}`).join(),
        initialClusterState: name === "m4" ? "existing" : "new",
        initialClusterToken: name === "r1" ? "restored" : "tutorial",
      });
      session.#machines.set(name, machine);
      session.#variables.set(name, clientUrl).set(`${name}_peer`, peerUrl(name));
    }
    return session;
  }

  async type(step: Step): Promise<CommandResult> {
    const words = shellWords(step.command).map((word) => this.#fill(word));
    const machines = (step.at === "all" ? founders : [step.at]).map((name) => this.#machines.get(name)!);
    const done: CommandResult = { status: 0, stdout: "", error: "" };
    if (words[0] === "start" || words[0] === "stop") {
      await Promise.all(machines.map((machine) => (words[0] === "start" ? machine.start() : machine.stop())));
      return done;
    }
    if (words[0] === "curl") {
      const body = await curl(machines[0]!.options.clientUrl, words.slice(1), step.maxLines);
      return this.#compared({ status: 0, stdout: Buffer.from(body), stderr: "" });
    }
    if (words[0] === "fg") {
      const running = this.#background!;
      this.#background = undefined;
      return this.#compared(await running.lines(step.maxLines!));
    }
    if (this.#tools.etcd === undefined) words.push(...shellWords(step.ourFlags));
    const isFileCommand = words[0] === "snapshot" && words[1] !== "save";
    if (!isFileCommand) words.unshift(`--endpoints=${machines.map(({ options }) => options.clientUrl).join()}`);
    const program = this.#tools.etcd?.[isFileCommand ? "etcdutl" : "etcdctl"];
    if (step.isBackground || step.maxLines !== undefined) {
      const running = new Running(program === undefined ? [process.execPath, quorateProgram] : [program], words);
      if (!step.isBackground) return this.#compared(await running.lines(step.maxLines!));
      this.#background = running;
      return done;
    }
    const { input } = step;
    if (program !== undefined) {
      return this.#compared(
        await runProgram(program, words, { input, env: etcdTimeouts, timeoutMs: commandTimeoutMs }),
      );
    }
    // The child of `lock` inherits stdout, so `lock` needs a real process.
    const run = words.includes("lock") ? runQuorate : runInProcess;
    return this.#compared(await run(words, { input }));
  }

  /** Saves values that later commands refer to, and normalizes output that varies between runs. */
  #compared(ended: Omit<ProcessResult, "signal">): CommandResult {
    const text = ended.stdout.toString();
    for (const [, id, name] of text.matchAll(/^([0-9a-f]+), started, (\w+),/gm)) this.#variables.set(`${name}_id`, id!);
    const lease = /^lease ([0-9a-f]+) granted/m.exec(text)?.[1];
    if (lease !== undefined) this.#variables.set("lease", lease);
    const added = /^Member +([0-9a-f]+) added/m.exec(text)?.[1];
    if (added !== undefined) this.#variables.set("m4_id", added);
    const { status, stdout, error } = normalizeResult({ ...ended, stdout: Buffer.from(this.#nameless(text)) });
    const shown = sameForm(stdout);
    // The exit status of `check perf` depends on the machine's speed.
    const isVerdict = /^VERDICT$/m.test(shown);
    return { status: isVerdict ? 0 : status, stdout: shown, error: isVerdict ? "" : sameForm(this.#nameless(error)) };
  }

  #fill(word: string): string {
    return word.replace(/\$(\w+)/g, (_, name: string) => {
      const value = this.#variables.get(name);
      if (value === undefined) throw new Error(`session.txt: $${name} is not set yet`);
      return value;
    });
  }

  #nameless(text: string): string {
    return text.replaceAll(this.#workDir, "DIR");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#background?.child.kill();
    await Promise.all([...this.#machines.values()].map((machine) => machine.kill()));
    rmSync(this.#workDir, { recursive: true, force: true });
  }
}

/** A program that runs until it is interrupted. */
class Running {
  readonly child: TestProcess;

  constructor([program, ...before]: readonly string[], args: readonly string[]) {
    this.child = launch(program!, [...before, ...args], { env: { ...cleanEnvironment(), ...longTimeouts } });
  }

  /** Interrupts the program after `count` lines of output, or after a minute. */
  async lines(count: number): Promise<Omit<ProcessResult, "signal">> {
    const { child } = this;
    // Missing lines are reported by the comparison of the output.
    await child.waitForOutput(() => child.stdout.split("\n").length > count).catch(() => undefined);
    child.signal("SIGINT");
    await child.closed;
    const shown = child.stdout.split("\n").slice(0, count).join("\n");
    return { status: 0, stdout: Buffer.from(shown), stderr: child.stderr };
  }
}

const replacements: readonly (readonly [RegExp, string])[] = [
  // Drop etcdctl's progress bar and etcdutl's log lines.
  [/^[^\n]*\r[^\n]*\n/gm, ""],
  [/^\d{4}-\d\d-\S+Z\t.*(\n|$)/gm, ""],
  // Whitespace in Go's JSON output varies between builds.
  [/(?<=[\w"\]}]), (?=["{])/g, ","],
  [/"(raft_term|raftTerm|cluster_id|member_id)":"\d+"/g, '"$1":"N"'],
  [/(true|false), false, \d+, \d+, \d+, /g, "$1, false, N, N, N, "],
  [/remaining\(\d+s\)/g, "remaining(N)"],
  [/"(modifiedIndex|createdIndex|index)":\d+/g, '"$1":N'],
  [/Compact(ing|ed) with revision \d+/g, "Compact$1 with revision N"],
  [/^[0-9a-f]{1,8}, (.*, )\d+ kB$/gm, "HASH, $1SIZE"],
  [/^│[0-9a-f]{1,8} │(.*)SIZE │/gm, "│HASH │$1SIZE │"],
  // Performance figures and verdicts depend on the machine.
  [/(PASS|FAIL): Throughput (is|too low:) \d+/g, "Throughput N"],
  [/(PASS: )?Slowest request took (too long: )?[\d.]+s/g, "Slowest request took N"],
  [/(PASS: )?Stddev (is|too high:) [\d.]+s/g, "Stddev N"],
  [/^(PASS|FAIL)$/gm, "VERDICT"],
  [/\d+ key-value pairs/g, "N key-value pairs"],
  [/used : -?[\d.]+ MB/g, "used : N MB"],
];

/** Patterns for a member list and for one of its entries. Members are ordered by ID, which varies between runs. */
const memberLists: readonly (readonly [list: RegExp, member: RegExp])[] = [
  [/(^.*127\.0\.0\.1:PORT.*\n)+/gm, /.*\n/g],
  [/(\{"ID":0[^}]*\}(, ?)?)+/g, /\{.*?\}/g],
  [/(\w+=http:[^",]*,?)+/g, /[^,]+/g],
];

function sameForm(text: string): string {
  const replaced = replacements.reduce((result, [pattern, replacement]) => result.replace(pattern, replacement), text);
  return memberLists.reduce(
    (result, [list, member]) => result.replace(list, (found) => found.match(member)!.sort().join("")),
    replaced,
  );
}
