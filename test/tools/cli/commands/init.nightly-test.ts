// Three commands create a cluster with mutual TLS and RBAC. Each member has its own network namespace and home directory,
// and no flags beyond the printed ones.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { formatJoinToken, generateJoinToken, parseJoinToken } from "../../../../server/pki/join-token.ts";
import { isLongRun } from "../../../support/iterations.ts";
import { hasNamespaces, VirtualNetwork } from "../../../support/network-namespaces.ts";
import { quorateProgram } from "../../../support/paths.ts";
import type { TestProcess } from "../../../support/process.ts";
import { asTerminal } from "../../../support/secure-cluster.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../run-program.ts";

const skip = !(await hasNamespaces()) && "requires iproute2 and network namespaces";

test("three commands in network namespaces give three members with mutual TLS and RBAC", { skip }, async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const network = new VirtualNetwork();
  t.after(async () => {
    await network.close();
    rmSync(dir, { recursive: true, force: true });
  });
  const createMachine = async (number: number) => {
    const machine = await network.createMachine(number);
    const cwd = join(dir, `${number}`);
    mkdirSync(cwd);
    const env = { ...cleanEnvironment(), ...longTimeouts, HOME: cwd, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "" };
    const start = (...args: string[]) =>
      machine.launch(process.execPath, [...(args[0] === "init" ? [asTerminal] : []), quorateProgram, ...args], {
        cwd,
        env,
      });
    const outputOf = async (status: number, ...args: string[]): Promise<string> => {
      const child = start(...args);
      assert.equal((await child.closed)[0], status, child.output);
      return child.output;
    };
    return { cwd, start, must: (...args: string[]) => outputOf(0, ...args), fails: outputOf };
  };
  const [a, b, c, outsider] = await Promise.all([
    createMachine(1),
    createMachine(2),
    createMachine(3),
    createMachine(4),
  ]);
  const joinFlagsOf = async (founder: TestProcess): Promise<string[]> => {
    await founder.waitForOutput("recovery key");
    return /--join \S+ --token \S+/.exec(founder.stdout)![0].split(" ");
  };
  const ready = "ready to serve client requests";

  const founder = a.start("init");
  const joinFlags = await joinFlagsOf(founder);
  const [, url, , token] = joinFlags as [string, string, string, string];
  assert.equal(url, "https://10.77.0.1:2380");
  const joiners = [b, c].map((machine) => machine.start(...joinFlags));
  await Promise.all(joiners.map((joiner) => joiner.waitForOutput(ready)));
  const voters = async (): Promise<string[]> => {
    const lines = (await a.must("member", "list")).split("\n");
    return lines.filter((line) => line.endsWith("false")).map((line) => line.split(", ")[3]!);
  };
  const untilPromotions = (count: number): Promise<void> =>
    waitFor(
      "the learners are promoted",
      () => {
        const log = network.processes.map(({ stderr }) => stderr).join();
        return log.split("promoted a learner that has caught up").length > count;
      },
      120_000,
      100,
    );
  await untilPromotions(2);
  assert.deepEqual(
    (await voters()).sort(),
    [1, 2, 3].map((number) => `https://10.77.0.${number}:2380`),
  );
  await c.must("put", "greeting", "hello");

  await b.must("cert", "issue", "app", `--output=${outsider.cwd}`);
  const client = ["--endpoints=https://10.77.0.3:2379", "--cacert=ca.pem"];
  assert.match(
    await outsider.fails(1, ...client, "--cert=cert.pem", "--key=key.pem", "get", "greeting"),
    /permission denied/,
  );

  // test/server/pki/enrollment.nightly-test.ts covers the rest with members in one process.
  if (!isLongRun) return;
  const create = async (ttl: string): Promise<string> =>
    JSON.parse(await b.must("token", "create", `--ttl=${ttl}`)).token;
  const [expired, revoked] = await Promise.all([create("1ms"), create("1h")]);
  await c.must("token", "revoke", revoked);
  const wrong = formatJoinToken({ ...parseJoinToken(token)!, secret: generateJoinToken().secret });
  assert.match(await outsider.fails(1, "--join", url, "--token", wrong), /unknown or revoked/);
  assert.match(await outsider.fails(1, "--join", url, "--token", revoked), /unknown or revoked/);
  assert.match(await outsider.fails(1, "--join", url, "--token", expired), /expired at/);

  await joiners[1]!.kill();
  rmSync(join(c.cwd, "default.quorate"), { recursive: true });
  await a.must("token", "revoke", token);
  await c.start(...joinFlags).waitForOutput(ready);
  await untilPromotions(3);
  assert.equal((await voters()).length, 3);

  const [, impostor] = await joinFlagsOf(outsider.start("init", "--data-dir=impostor"));
  const victim = ["--data-dir=victim", "--join", impostor!, "--token", token];
  assert.match(await b.fails(1, ...victim), /does not match the hash in the token/);
  assert(!`${founder.stderr}${joiners[0]!.output}`.includes(parseJoinToken(token)!.secret));
});
