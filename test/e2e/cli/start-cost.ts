// Measures the CPU time of member startup and of one client command: `node dist/test/e2e/cli/start-cost.js [rounds]`.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cpuTimeOf } from "../../bench/lib/process-usage.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { cleanEnvironment, runQuorate } from "./run-program.ts";

const rounds = Number(process.argv[2] ?? 7);

/** Makes a process print its CPU time on exit. */
const cpuTimeReporter = `data:text/javascript,${encodeURIComponent(
  'process.on("exit", () => { const { user, system } = process.cpuUsage(); process.stderr.write("cpu " + (user + system)); });',
)}`;

interface Cost {
  readonly startMs: number;
  readonly getMs: number;
}

async function measure(dataDir: string): Promise<Cost> {
  const [clientPort, peerPort] = await freePorts(2);
  const url = `http://127.0.0.1:${clientPort}`;
  const peerUrl = `http://127.0.0.1:${peerPort}`;
  const flags = ["--listen-client-urls", url, "--advertise-client-urls", url, "--data-dir", dataDir];
  const peerFlags = ["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl];
  const child = launchNode([quorateProgram, ...flags, ...peerFlags], { env: cleanEnvironment() });
  await child.waitForOutput("ready to serve client requests");
  const { user, system } = cpuTimeOf(child.pid);
  const startMs = (user + system) * 1000;
  const { stderr } = await runQuorate(["--endpoints", url, "get", "a"], {
    env: { NODE_OPTIONS: `--import=${cpuTimeReporter}` },
  });
  await child.kill();
  return { startMs, getMs: Number(/cpu (\d+)/.exec(stderr)?.[1]) / 1000 };
}

function line(name: string, values: readonly number[]): string {
  const sorted = values.toSorted((a, b) => a - b).map(Math.round);
  return `${name.padEnd(32)} median ${sorted[Math.floor(sorted.length / 2)]} ms, all ${sorted.join(" ")}`;
}

const dir = mkdtempSync(join(tmpdir(), "quorate-start-cost-"));
try {
  const fresh: Cost[] = [];
  const again: Cost[] = [];
  for (let round = 0; round < rounds; round++) {
    fresh.push(await measure(join(dir, `d${round}`)));
    again.push(await measure(join(dir, `d${round}`)));
  }
  console.log(`CPU time, user and system; Node.js ${process.version}, ${rounds} rounds`);
  console.log(
    line(
      "member, first start",
      fresh.map(({ startMs }) => startMs),
    ),
  );
  console.log(
    line(
      "member, restart",
      again.map(({ startMs }) => startMs),
    ),
  );
  console.log(
    line(
      "quorate get",
      [...fresh, ...again].map(({ getMs }) => getMs),
    ),
  );
} finally {
  rmSync(dir, { recursive: true });
}
