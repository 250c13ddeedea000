// Runs the same etcdctl commands against etcd and Quorate. The output must match, apart from IDs and sizes. Without
// etcd, only exit statuses are checked.
import assert from "node:assert/strict";
import { test } from "node:test";
import { launch } from "../../support/process.ts";
import { programPath, requires } from "../../support/requirements.ts";
import { type Command, script } from "./etcdctl-script.ts";
import { etcdServer, type Program, quorateServer, startServer } from "./server-process.ts";

interface Printed {
  readonly status: number | null;
  readonly out: string;
  readonly errors: string;
}

/** How long to wait for a command's expected lines. */
const waitTimeoutMs = 60_000;
const longTimeouts = ["--dial-timeout=20s", "--command-timeout=30s"];
const atOnceMax = 6;

class Session {
  readonly #etcdctl: string;
  readonly #endpoint: string;
  /** Lease IDs by name. */
  readonly #leases = new Map<string, string>();

  constructor(etcdctl: string, endpoint: string) {
    this.#etcdctl = etcdctl;
    this.#endpoint = endpoint;
  }

  async run(command: Command): Promise<Printed[]> {
    const args = command.args.map((word) => word.replace(/\$(\w+)/, (_, name: string) => this.#leases.get(name) ?? ""));
    const child = launch(this.#etcdctl, ["--endpoints", this.#endpoint, ...longTimeouts, ...args], { stdin: "pipe" });
    // `watch -i` exits at the end of its input, so stdin stays open while lines are expected.
    if (command.lines === undefined) child.child.stdin!.end(command.input ?? "");
    else child.child.stdin!.write(command.input ?? "");

    // Missing lines are reported by the comparison of the output.
    const linesPrinted = (count: number): Promise<void> =>
      child.waitForOutput(() => child.stdout.split("\n").length > count, waitTimeoutMs).catch(() => undefined);
    const others: Printed[] = [];
    await linesPrinted(command.linesBefore ?? 0);
    for (const other of command.meanwhile ?? []) others.push(...(await this.run(other)));
    if (command.lines !== undefined) {
      await linesPrinted(command.lines);
      child.signal("SIGKILL");
    }
    const [status] = await child.closed;
    if (child.spawnError !== undefined) throw child.spawnError;
    const { stdout: out, stderr: errors } = child;
    if (command.leaseAs !== undefined) this.#remember(command.leaseAs, out);
    const printed = this.#normal(out, args);
    return [{ status, out: printed, errors: errorsOf(errors) }, ...others];
  }

  #remember(name: string, out: string): void {
    const hex = /lease ([0-9a-f]{16})/.exec(out)?.[1];
    const decimal = /"ID"\s*:\s*(\d+)/.exec(out)?.[1];
    assert(hex !== undefined || decimal !== undefined, `no lease id in: ${out}`);
    this.#leases.set(
      name,
      hex ??
        BigInt(decimal ?? 0)
          .toString(16)
          .padStart(16, "0"),
    );
  }

  #normal(out: string, args: readonly string[]): string {
    let text = out;
    for (const [name, hex] of this.#leases)
      text = text.replaceAll(hex, `$${name}`).replaceAll(BigInt(`0x${hex}`).toString(), `$${name}`);
    return normal(text, args);
  }
}

/** Removes values that differ between servers: IDs, ports, terms, sizes, versions and durations. */
function normal(text: string, args: readonly string[]): string {
  let plain = text
    .replace(/\d+\.\d+(?:ms|\u00b5s|s)\b/g, "TIME")
    .replace(/127\.0\.0\.1:\d+/g, "HOST")
    .replace(/("(?:cluster_id|member_id|raft_term|leader|ClusterID|MemberID|RaftTerm|Leader)"\s*:\s*)\d+/g, "$1N")
    .replace(/("(?:ttl|TTL)"\s*:\s*)(?:\d\d\d)\b/g, "$1N")
    .replace(/remaining\(\d+s\)/g, "remaining(N)")
    // Keys of locks and elections end in the id of the client's lease.
    .replace(/^((?:locks|elections)\/\w+\/)[0-9a-f]+$/gm, "$1LEASE");
  if (args.includes("member") || args.includes("endpoint"))
    plain = plain
      .replace(/("(?:ID)"\s*:\s*)\d+/g, "$1N")
      .replace(/("(?:version|Version)"\s*:\s*)"[^"]*"/g, "$1V")
      .replace(
        /("(?:dbSize|dbSizeInUse|DBSize|DBSizeInUse|[rR]aftIndex|[rR]aftTerm|[rR]aftAppliedIndex)"\s*:\s*)\d+/g,
        "$1N",
      )
      .replace(/\b[0-9a-f]{13,16}\b/g, "ID")
      .replace(/\b3\.\d+\.\d+\b/g, "V")
      .replace(/\b[\d.]+ [kM]?B\b/g, "SIZE")
      // etcdctl 3.6 and later also print the ratio of the two sizes.
      .replace(/\b\d+%/g, "RATIO");
  // Mask the last three numbers of the simple format and the same columns of the table.
  if (args.includes("status")) plain = plain.replace(/(?<=[,│] *)\d+(?= *[,│])/g, "N");
  return plain
    .split("\n")
    .map((line) => line.replace(/─+/g, "─").replace(/ +/g, " "))
    .join("\n");
}

/** Extracts errors from stderr. Of etcdctl's log lines, only the status codes are kept. */
function errorsOf(text: string): string {
  const lines = text.split("\n").flatMap((line) => {
    const logged = /"error":"(rpc error[^"]*)"/.exec(line)?.[1];
    if (logged !== undefined) return [logged];
    return line === "" || line.startsWith("{") ? [] : [normal(line, [])];
  });
  return lines.join("\n");
}

/** Whether the command is read-only. */
function isReadOnly({ args, meanwhile }: Command): boolean {
  const looks = ["get", "watch", "endpoint", "member", "timetolive", "list"];
  return meanwhile === undefined && args.some((word) => looks.includes(word));
}

/** Batches read-only commands to run concurrently. Other commands run alone. */
function inTurns(commands: readonly Command[]): Command[][] {
  const turns: Command[][] = [];
  for (const command of commands) {
    const last = turns.at(-1);
    if (last !== undefined && last.length < atOnceMax && [last[0]!, command].every(isReadOnly)) last.push(command);
    else turns.push([command]);
  }
  return turns;
}

async function runScript(etcdctl: string, program: Program): Promise<Printed[][]> {
  const server = await startServer(program);
  try {
    const session = new Session(etcdctl, server.endpoint);
    const printed: Printed[][] = [];
    for (const commands of inTurns(script))
      printed.push(...(await Promise.all(commands.map((command) => session.run(command)))));
    return printed;
  } finally {
    await server.close();
  }
}

test("etcdctl prints the same output for Quorate and etcd", requires("etcd", "etcdctl"), async (t) => {
  const etcdctl = programPath("etcdctl");
  const programs = [etcdServer(), quorateServer()];
  const results = await Promise.all(programs.map((program) => runScript(etcdctl, program)));
  const problems: string[] = [];
  for (const [index, command] of script.entries()) {
    const line = `etcdctl ${command.args.join(" ")}`;
    const [first] = results;
    for (const [which, result] of results.entries()) {
      const [own] = result[index] ?? [];
      const name = programs[which]?.name ?? "";
      const wanted = command.lines === undefined ? (command.status ?? 0) : null;
      if (own?.status !== wanted)
        problems.push(
          `${line}\n  on ${name}: exit status ${own?.status}, expected ${wanted}\n${own?.out}${own?.errors}`,
        );
      const [expected, got] = [JSON.stringify(first?.[index], null, 2), JSON.stringify(result[index], null, 2)];
      if (expected !== got) problems.push(`${line}\n  on ${programs[0]?.name}: ${expected}\n  on ${name}: ${got}`);
    }
  }
  assert(problems.length === 0, `${problems.length} of ${script.length} commands differ\n\n${problems.join("\n\n")}`);
  t.diagnostic(`${script.length} commands on ${programs.map(({ name }) => name).join(" and ")}`);
});
