// The doctor on a cluster from `quorate init` and `--join`, with default settings and managed certificates.
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { asTerminal, joinFlagsOf, SecureCluster } from "../../support/secure-cluster.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { diagnose, runAdvice } from "./doctor-cluster.ts";

export async function testManagedCluster(): Promise<void> {
  await using cluster = new SecureCluster([asTerminal]);
  const { dir, members } = cluster;
  const flags = [`--pki-dir=${join(dir, "m1", "pki")}`];
  const logs = (): string => members.map(({ stderr }) => stderr.slice(-2500)).join("\n\n");

  const founder = await cluster.launch(0, ["init"]);
  await founder.waitForOutput("qrk1.");
  await diagnose(["quorum.single", "backup.local"], flags, logs);
  const joinFlags = joinFlagsOf(founder.stdout);
  for (const index of [1, 2]) await cluster.launch(index, joinFlags);
  await diagnose(["backup.local"], flags, logs);
  assert.equal((await runInProcess([...flags, "put", "k", "kept"])).status, 0);
  const logLength = founder.stderr.length;
  await diagnose(["backup.local"], flags, logs);
  assert.doesNotMatch(founder.stderr.slice(logLength), /rejected connection on peer endpoint/);

  // A wiped member only needs to be started.
  const down = ["member.dead", "member.rejoin", "quorum.bare", "backup.local"] as const;
  await members[1]!.kill();
  rmSync(join(dir, "m2", "data"), { recursive: true });
  assert.match((await diagnose(down, flags, logs))("member.dead").text, /^m2 .* Start it if it has stopped\./);
  await cluster.launch(1, joinFlags);
  await diagnose(["backup.local"], flags, logs);

  await members[2]!.kill();
  rmSync(join(dir, "m3"), { recursive: true });
  await cluster.launch(2, joinFlagsOf(await runAdvice((await diagnose(down, flags, logs))("member.rejoin"), dir)));
  await diagnose(["backup.local"], flags, logs);
  const { stdout } = await runInProcess([...flags, `--endpoints=${cluster.endpoints[2]}`, "get", "k"]);
  assert.equal(stdout.toString(), "k\nkept\n");
}
