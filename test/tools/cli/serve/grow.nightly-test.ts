// The README's single member grows to three machines, with default settings. test/server/lifecycle/join.nightly-test.ts is the
// reduced version on loopback.
import assert from "node:assert/strict";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { VirtualNetwork } from "../../../support/network-namespaces.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { longOnly } from "../../../support/requirements.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { WriteLoad } from "../../../support/write-load.ts";
import { cleanEnvironment, runInProcess } from "../run-program.ts";

const ready = "ready to serve client requests";

test("a default member grows to three machines under writes, and heals after a wipe", longOnly, async (t) => {
  const network = new VirtualNetwork();
  t.after(() => network.close());
  const dir = tempDir(t);
  const createHost = async (number: number) => {
    const machine = await network.createMachine(number);
    const cwd = join(dir, `${number}`);
    mkdirSync(cwd);
    const env = { ...cleanEnvironment(), HOME: cwd, XDG_STATE_HOME: "" };
    // The test reaches the member through a Unix socket, which belongs to no network namespace.
    const endpoint = `unix://${join(cwd, "client.sock")}`;
    const [peerUrl, clientUrl] = [2380, 2379].map((port) => `http://${machine.address}:${port}`);
    const flags = [`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
    flags.push(`--listen-client-urls=${clientUrl},${endpoint}`, `--advertise-client-urls=${clientUrl}`);
    const run = (...args: string[]) => machine.launch(process.execPath, [quorateProgram, ...args], { cwd, env });
    return { cwd, endpoint, peerUrl, flags, run };
  };
  const [a, b, c] = await Promise.all([createHost(1), createHost(2), createHost(3)]);
  const endpoints = [a, b, c].map(({ endpoint }) => endpoint);
  const untilThreeVoters = async (formerId?: string): Promise<string> => {
    let rows: string[] = [];
    const isSettled = async (): Promise<boolean> => {
      rows = `${(await runInProcess([`--endpoints=${a.endpoint}`, "member", "list"])).stdout}`.trim().split("\n");
      return rows.filter((row) => row.endsWith("false") && row.split(",")[0] !== formerId).length === 3;
    };
    await waitFor("three members vote", isSettled, 120_000, 200);
    assert.equal(rows.length, 3);
    return rows.find((row) => row.includes(`${a.peerUrl}`))?.split(",")[0] ?? assert.fail(rows.join("\n"));
  };

  let founder = a.run();
  await founder.waitForOutput(ready);
  await a.run("put", "greeting", "hello", "--dial-timeout=30s", "--command-timeout=30s").waitForOutput("OK");
  await a.run("member", "add", "b", `--peer-urls=${b.peerUrl}`).waitForOutput(/first restart member \w+ with --listen/);
  await founder.stop();
  founder = a.run(...a.flags);
  await founder.waitForOutput(ready);
  const load = new WriteLoad(endpoints);
  t.after(() => load.close());
  await load.progress();

  await b.run(`--join=${a.peerUrl}`).waitForOutput("this member advertises http://localhost:2380");
  await Promise.all([b, c].map(({ run, flags }) => run(...flags, `--join=${a.peerUrl}`).waitForOutput(ready)));
  const formerId = await untilThreeVoters();
  await load.progress();

  await founder.kill();
  rmSync(join(a.cwd, "default.quorate"), { recursive: true });
  await a.run(...a.flags).waitForOutput("joined the cluster as a learner");
  await untilThreeVoters(formerId);
  await load.progress();
  await load.verify(endpoints);
  assert.match(`${(await runInProcess([`--endpoints=${a.endpoint}`, "get", "greeting"])).stdout}`, /hello/);
});
