// A cluster from `quorate init` and `--join`: member processes with managed certificates and auth.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cleanEnvironment, type ProcessResult, runQuorate } from "../../e2e/cli/run-program.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { joinFlagsOf } from "../doctor/member-scenarios.ts";

export class SecureCluster implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), "quorate-secure-"));
  readonly members: TestProcess[] = [];
  readonly endpoints: string[] = [];
  /** Every process that was started, including those that {@link restart} has replaced. */
  readonly processes: TestProcess[] = [];
  readonly #launchers: (() => TestProcess)[] = [];

  get pids(): number[] {
    return this.members.map(({ child }) => child.pid!);
  }

  /** Resolves when all members are voters. They are named m1, m2 and so on, and each gets `flags`. */
  async start(size: number, flags: readonly string[]): Promise<void> {
    const founder = await this.#launch(["init", ...flags]);
    await founder.waitForOutput("recovery key");
    while (this.members.length < size) await this.#launch([...joinFlagsOf(founder.stdout), ...flags]);
    const isComplete = async (): Promise<boolean> => {
      const { members } = JSON.parse(await this.must("member list -w json"));
      const voters = members.filter(
        (member: { name?: string; isLearner?: boolean }) => member.name && !member.isLearner,
      );
      return voters.length === size;
    };
    await waitFor("all members have joined", isComplete, 240_000, 3000);
  }

  async #launch(args: readonly string[]): Promise<TestProcess> {
    const name = `m${this.members.length + 1}`;
    const home = join(this.dir, name);
    const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
    const flags = [
      ...[`--name=${name}`, `--data-dir=${join(home, "data")}`, `--pki-dir=${join(home, "pki")}`],
      ...[`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`],
      ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
    ];
    const env = { ...cleanEnvironment(), XDG_CONFIG_HOME: home, XDG_STATE_HOME: home };
    const launcher = (): TestProcess => {
      const started = launch(process.execPath, [quorateProgram, ...args, ...flags], { env });
      this.processes.push(started);
      return started;
    };
    this.#launchers.push(launcher);
    const member = launcher();
    this.members.push(member);
    this.endpoints.push(clientUrl!);
    return member;
  }

  /** Starts a member that has exited with the same command, and resolves when it is ready. */
  async restart(index: number): Promise<void> {
    const member = this.#launchers[index]!();
    this.members[index] = member;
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
