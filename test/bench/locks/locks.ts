// `npm run bench -- locks`: lock handoff latency with the SDK and with etcd's Go client, on Quorate and on etcd.
import { spawnSync } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Mutex, openSession, type Session } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { cacheFolder, firstMissing, run, sources } from "../../compat/interop/prepare.ts";
import { installedTargets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { median, quantile } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const locksUsage = `Usage: npm run bench -- locks [options]

Lets many contend for one lock, each under a session of its own, and prints the time from the beginning of a release until the
next one has it. Go's client takes part where Go is installed, etcd where it is found.
  --contenders N  default 100
  --runs N        default 3; the programs take turns, and medians are shown
  --help
`;

interface Figures {
  /** The time from each release to the next acquisition. */
  readonly handOversMs: readonly number[];
  /** RPCs by waiters per release. Undefined if they cannot be counted. */
  readonly callsPerRelease: number | undefined;
}

type Program = (endpoint: string, contenders: number) => Promise<Figures>;

export async function runLocks(args: readonly string[]): Promise<number> {
  const options = parseLocksOptions(args);
  if (options.help) {
    process.stdout.write(locksUsage);
    return 0;
  }
  const programs: (readonly [name: string, program: Program])[] = [["quorate-client", contendHere]];
  if (firstMissing("go") === undefined) programs.push(["Go's client", contendInGo()]);
  else process.stdout.write("Go is not installed; skipping its client\n");
  const figures = new Map<string, Figures[]>();
  for (const target of installedTargets()) {
    await using server = await target.start();
    // Warm up the JIT.
    for (let round = 0; round < warmUpRounds; round++) await contendHere(server.endpoint, warmUpContenders);
    for (let index = 0; index < options.runs; index++) {
      for (const [name, program] of programs) {
        const key = `${name} on ${target.name}`;
        figures.set(key, [...(figures.get(key) ?? []), await program(server.endpoint, options.contenders)]);
      }
    }
  }
  const rows = [...figures].map(([name, runs]) => {
    const calls = runs[0]?.callsPerRelease;
    const of = (share: number): string =>
      `${median(runs.map((one) => quantile(one.handOversMs, share))).toFixed(2)} ms`;
    return [name, of(0.5), of(0.99), calls === undefined ? "-" : calls.toFixed(2)];
  });
  const columns = [
    { title: `${options.contenders} contenders`, align: "left" as const },
    { title: "hand-over, p50" },
    { title: "p99" },
    { title: "RPCs/release" },
  ];
  process.stdout.write(`${formatTable(columns, rows)}\n`);
  return 0;
}

const warmUpRounds = 25;
const warmUpContenders = 100;
const sessionsAtOnce = 50;
let locks = 0;

async function contendHere(endpoint: string, contenders: number): Promise<Figures> {
  await using client = await connect({ endpoints: endpoint, requestTimeout: "60s" });
  const sessions: Session[] = [];
  while (sessions.length < contenders) {
    const count = Math.min(sessionsAtOnce, contenders - sessions.length);
    sessions.push(...(await Promise.all(Array.from({ length: count }, () => openSession(client, { ttl: "5m" })))));
  }
  const name = `bench/lock/${++locks}`;
  const first = await new Mutex(client, name, { session: sessions[0]! }).acquire();
  const handOversMs: number[] = [];
  let releasedMs = 0;
  const turns = sessions.slice(1).map(async (session) => {
    const lock = await new Mutex(client, name, { session }).acquire();
    handOversMs.push(performance.now() - releasedMs);
    releasedMs = performance.now();
    await lock.release();
  });
  // Wait until every contender is queued and watching. The holder has a watch too.
  await waitFor("all contenders are queued", () => client.inspect().watches.length === contenders, 300_000);
  let calls = 0;
  const onCall = (): void => {
    calls += 1;
  };
  subscribe("quorate:call", onCall);
  releasedMs = performance.now();
  await first.release();
  await Promise.all(turns);
  unsubscribe("quorate:call", onCall);
  await client.close({ revokeLeases: false });
  // Subtract the release itself.
  return { handOversMs, callsPerRelease: calls / contenders - 1 };
}

const goTimeoutMs = 60_000;

/** The same in a Go program, with a goroutine for each contender. */
function contendInGo(): Program {
  const program = join(cacheFolder("recipes"), "interop");
  run("go", ["build", "-o", program, "."], join(sources, "recipes"));
  return async (endpoint, contenders) => {
    const { host } = new URL(endpoint);
    const input = `1 contend bench/lock/${++locks} ${contenders}\n`;
    const { stdout, status } = spawnSync(program, [host], { input, encoding: "utf8", timeout: goTimeoutMs });
    const [, word, ...times] = stdout.trim().split(" ");
    // The Go program has been seen to time out with 1,000 contenders.
    if (status !== 0 || word !== "ok") return { handOversMs: [], callsPerRelease: undefined };
    return { handOversMs: times.map((microseconds) => Number(microseconds) / 1000), callsPerRelease: undefined };
  };
}

function parseLocksOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { contenders: text, runs: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      contenders: numberOf("contenders", values.contenders ?? "100", 2),
      runs: numberOf("runs", values.runs ?? "3", 1),
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
