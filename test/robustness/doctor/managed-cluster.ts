// The doctor on a cluster from `quorate init` and `--join`, with default settings and managed certificates.
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { cleanEnvironment, runInProcess } from "../../e2e/cli/run-program.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { diagnose, runAdvice } from "./doctor-cluster.ts";
import { joinFlagsOf } from "./member-scenarios.ts";

/** `init` creates the recovery key only on a terminal. */
const asTerminal = "--import=data:text/javascript,process.stdout.isTTY=true";

export async function testManagedCluster(t: TestContext): Promise<void> {
  const processes = new Map<number, TestProcess>();
  t.after(() => Promise.all([...processes.values()].map((child) => child.kill())));
  const dir = tempDir(t);
  const ports = await freePorts(6);
  const start = (number: number, args: readonly string[]): TestProcess => {
    const home = join(dir, `m${number}`);
    const [clientUrl, peerUrl] = ports.slice(2 * number - 2).map((port) => `https://127.0.0.1:${port}`);
    const flags = [
      ...[`--name=m${number}`, `--data-dir=${join(home, "data")}`, `--pki-dir=${join(home, "pki")}`],
      ...[`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`],
      ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
    ];
    const env = { ...cleanEnvironment(), XDG_CONFIG_HOME: home, XDG_STATE_HOME: home };
    processes.set(number, launch(process.execPath, [asTerminal, quorateProgram, ...args, ...flags], { env }));
    return processes.get(number)!;
  };
  const flags = [`--pki-dir=${join(dir, "m1", "pki")}`];
  const logs = (): string => [...processes.values()].map(({ stderr }) => stderr.slice(-2500)).join("\n\n");

  const founder = start(1, ["init"]);
  await founder.waitForOutput("qrk1.");
  await diagnose(["quorum.single"], flags, logs);
  const joinFlags = joinFlagsOf(founder.stdout);
  for (const number of [2, 3]) start(number, joinFlags);
  await diagnose([], flags, logs);
  assert.equal((await runInProcess([...flags, "put", "k", "kept"])).status, 0);
  const logLength = founder.stderr.length;
  await diagnose([], flags, logs);
  assert.doesNotMatch(founder.stderr.slice(logLength), /rejected connection on peer endpoint/);

  // A wiped member only needs to be started.
  const down = ["member.dead", "member.rejoin", "quorum.bare"] as const;
  await processes.get(2)?.kill();
  rmSync(join(dir, "m2", "data"), { recursive: true });
  assert.match((await diagnose(down, flags, logs))("member.dead").text, /^m2 .* Start it\./);
  start(2, joinFlags);
  await diagnose([], flags, logs);

  await processes.get(3)?.kill();
  rmSync(join(dir, "m3"), { recursive: true });
  start(3, joinFlagsOf(await runAdvice((await diagnose(down, flags, logs))("member.rejoin"), dir)));
  await diagnose([], flags, logs);
  const { stdout } = await runInProcess([...flags, `--endpoints=https://127.0.0.1:${ports[4]}`, "get", "k"]);
  assert.equal(stdout.toString(), "k\nkept\n");
}
