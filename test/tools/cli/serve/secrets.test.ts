// The output of a member may be a log, so it contains no secret unless it is a terminal.
import assert from "node:assert/strict";
import { test } from "node:test";
import { formatJoinToken, generateJoinToken } from "../../../../server/pki/join-token.ts";
import { joinFlagsOf, SecureCluster } from "../../../support/secure-cluster.ts";
import { readyText } from "../../../support/server-under-test.ts";
import { runQuorate } from "../run-program.ts";

const secrets = /qrt1\.\w+\.[\w-]{32}|qrk1\.\w+\.[\w-]{20}|PRIVATE KEY/;

test("the redirected output of init and --join has no secret, and says how to get a join command", async () => {
  await using cluster = new SecureCluster();
  const founder = await cluster.launch(0, ["init", "--log-level=debug", "--audit-log=stderr"]);
  await founder.waitForOutput("recovery key");
  assert.match(founder.stdout, /To add a member.*\n\n.* token create\n/);
  const flags = joinFlagsOf(await cluster.must("token create"));
  const joiner = await cluster.launch(1, [...flags, "--log-level=debug", "--audit-log=stderr"]);
  await joiner.waitForOutput(readyText);
  for (const { output } of [founder, joiner]) assert.doesNotMatch(output, secrets);
});

test("a mistake on the command line does not repeat the token", async () => {
  const token = formatJoinToken(generateJoinToken());
  const mistakes = [[token], ["--tokn", token], [`--token-file=${token}`], [`--join=${token}`]];
  for (const { status, stderr } of await Promise.all(mistakes.map((args) => runQuorate(["serve", ...args])))) {
    assert.equal(status, 2, stderr);
    assert.doesNotMatch(stderr, secrets);
  }
});
