// A cluster from `quorate init` and `--join`: member processes with managed certificates and auth.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cleanEnvironment, type ProcessResult, runQuorate } from "../tools/cli/run-program.ts";
import { freeUrls, type MemberUrls, memberFlags } from "./members.ts";
import { quorateProgram } from "./paths.ts";
import { launch, type TestProcess } from "./process.ts";
import { readyText } from "./server-under-test.ts";
import { waitFor } from "./wait.ts";

/** Returns the flags of the command line that `token create` prints. */
export const joinFlagsOf = (output: string): readonly string[] =>
  /--join \S+ --token [\w.-]+/.exec(output)?.[0].split(" ") ?? assert.fail(output);

/** A flag of Node.js with which `init` prints its join command and recovery key, as it does on a terminal. */
export const asTerminal = "--import=data:text/javascript,process.stdout.isTTY=true";

export class SecureCluster implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), "quorate-secure-"));
  readonly members: TestProcess[] = [];
  /** Every process that was started, including those that were replaced. */
  readonly processes: TestProcess[] = [];
  readonly #urls: MemberUrls[] = [];
  readonly #lastArgs: (readonly string[])[] = [];
  readonly #nodeFlags: readonly string[];

  /** @param nodeFlags Flags of Node.js for every member. */
  constructor(nodeFlags: readonly string[] = []) {
    this.#nodeFlags = nodeFlags;
  }

  get endpoints(): string[] {
    return this.#urls.map(({ clientUrl }) => clientUrl);
  }

  get pids(): number[] {
    return this.members.map(({ child }) => child.pid!);
  }

  /** Resolves when all members are voters. They are named m1, m2 and so on, and each gets `flags`. */
  async start(size: number, flags: readonly string[]): Promise<void> {
    const founder = await this.launch(0, ["init", ...flags]);
    await founder.waitForOutput("recovery key");
    const joinFlags = joinFlagsOf(await this.must("token create"));
    for (let index = 1; index < size; index++) await this.launch(index, [...joinFlags, ...flags]);
    const isComplete = async (): Promise<boolean> => {
      const { members } = JSON.parse(await this.must("member list -w json"));
      const voters = members.filter(
        (member: { name?: string; isLearner?: boolean }) => member.name && !member.isLearner,
      );
      return voters.length === size;
    };
    await waitFor("all members have joined", isComplete, 240_000, 3000);
  }

  /** Starts a member without waiting until it is ready. An index keeps its name, URLs and directories. */
  async launch(index: number, args: readonly string[]): Promise<TestProcess> {
    const name = `m${index + 1}`;
    const home = join(this.dir, name);
    const urls = (this.#urls[index] ??= await freeUrls("https"));
    const flags = [...memberFlags({ ...urls, name, dataDir: join(home, "data") }), `--pki-dir=${join(home, "pki")}`];
    const env = { ...cleanEnvironment(), XDG_CONFIG_HOME: home, XDG_STATE_HOME: home };
    const member = launch(process.execPath, [...this.#nodeFlags, quorateProgram, ...args, ...flags], { env });
    this.#lastArgs[index] = args;
    this.members[index] = member;
    this.processes.push(member);
    return member;
  }

  /** Starts a member that has exited with the same command, and resolves when it is ready. */
  async restart(index: number): Promise<void> {
    const member = await this.launch(index, this.#lastArgs[index]!);
    await member.waitForOutput(readyText);
  }

  /** Runs a command as root on the first member's machine, with the default timeouts. Each run opens new connections. */
  run(command: string): Promise<ProcessResult> {
    const env = { QUORATECTL_DIAL_TIMEOUT: undefined, QUORATECTL_COMMAND_TIMEOUT: undefined };
    return runQuorate([...command.split(" "), `--pki-dir=${join(this.dir, "m1", "pki")}`], { env });
  }

  /** Like {@link run}, but asserts success and returns the output. */
  async must(command: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(command);
    assert.equal(status, 0, `quorate ${command}: ${stderr}`);
    return stdout.toString();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
    rmSync(this.dir, { recursive: true, force: true });
  }
}
