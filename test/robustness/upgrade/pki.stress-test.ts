// Managed certificates on real processes, from release 0.3: its tokens work in a mixed cluster and after the upgrade, and
// a rotation ends them.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { formatJoinToken, parseJoinToken } from "../../../server/pki/join-token.ts";
import { caHashOf, PkiDir } from "../../../server/pki/pki-dir.ts";
import { cleanEnvironment } from "../../e2e/cli/run-program.ts";
import { asRoot, mustRunCli } from "../../server/pki/managed-cluster.ts";
import { enrollWith, requestKeys } from "../../server/pki/outsider.ts";
import { freePorts } from "../../support/free-ports.ts";
import { isLongRun } from "../../support/iterations.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { buildCommit, release03Commit, transpileCommit } from "./old-build.ts";

test("join tokens, removal and rotation during and after an upgrade from 0.3", async (t) => {
  const oldProgram = isLongRun ? buildCommit(release03Commit) : transpileCommit(release03Commit, tempDir(t));
  const dir = tempDir(t);
  const env = { ...cleanEnvironment(), HOME: dir, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "" };
  const define = async (name: string, ...first: string[]) => {
    const [peerUrl, clientUrl] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`) as [string, string];
    const flags = [
      `--data-dir=${join(dir, name)}`,
      `--listen-peer-urls=${peerUrl}`,
      `--listen-client-urls=${clientUrl}`,
    ];
    let child: TestProcess | undefined;
    t.after(() => child?.kill());
    const start = async (program: string): Promise<TestProcess> => {
      await child?.stop();
      child = launchNode([program, ...first, ...flags, "--strict-reconfig-check=false"], { env });
      await child.waitForOutput("ready to serve client requests");
      return child;
    };
    return { peerUrl, start, pki: new PkiDir(join(dir, `${name}.pki`)) };
  };
  const founder = await define("founder", "init");
  const first = await founder.start(oldProgram);
  await first.waitForOutput(/Back up|recovery key/);
  const token = /--token (\S+)/.exec(first.stdout)![1]!;
  const joiner = (name: string, text: string) => define(name, `--join=${founder.peerUrl}`, `--token=${text}`);
  const memberAt = async (peerUrl: string): Promise<string[]> => {
    const lines = (await asRoot(founder, "member", "list")).split("\n");
    return lines.find((line) => line.includes(peerUrl))!.split(", ");
  };
  const untilVoter = ({ peerUrl }: { peerUrl: string }) =>
    waitFor("the member is promoted", async () => (await memberAt(peerUrl)).at(-1) === "false", 60_000, 250);

  // A new member joins an old one, and deletes its keys on the old one's word.
  const removed = await joiner("removed", token);
  const leaving = await removed.start(quorateProgram);
  await untilVoter(removed);
  const sealed = JSON.parse(await asRoot(removed, "token", "create")).token;
  assert.equal((await enrollWith(founder, sealed)).error, "accepted");
  const [id] = await memberAt(removed.peerUrl);
  await asRoot(founder, "member", "remove", id!);
  assert.deepEqual(await leaving.closed, [0, null]);
  assert.deepEqual([removed.pki.canSign, removed.pki.leaf("root")], [false, undefined]);

  // An old member joins a new one, with the old token.
  await founder.start(quorateProgram);
  const second = await joiner("second", token);
  await second.start(oldProgram);
  await untilVoter(second);
  await second.start(quorateProgram);
  const listed: { id: string; useCount: number; isUseCountExact: boolean }[] = JSON.parse(
    await asRoot(second, "token", "list"),
  );
  const { useCount, isUseCountExact } = listed.find((each) => token.includes(each.id))!;
  assert.deepEqual([useCount, isUseCountExact], [1, false]);

  const { tls } = await enrollWith(second, token);
  const attack = async (): Promise<void> => {
    const edited = formatJoinToken({
      ...parseJoinToken(token)!,
      caHash: caHashOf(founder.pki.authority("peer").certificate),
    });
    assert.notEqual((await enrollWith(founder, edited)).error, "accepted");
    assert.notEqual(await requestKeys(second, tls), "accepted");
  };
  const next = join(dir, "next");
  await mustRunCli("cert", "create-ca", next);
  for (const step of ["trust", "sign", "finish"]) {
    for (const member of [founder, second]) await asRoot(member, "cert", "rotate-ca", step, next);
    await attack();
    // After `sign`, a restart replaces the certificates without the wait for the next check.
    if (step !== "trust") for (const member of [second, founder]) await member.start(quorateProgram);
  }
  await attack();
  const fresh = JSON.parse(await asRoot(second, "token", "create")).token;
  assert.equal(await requestKeys(second, (await enrollWith(founder, fresh)).tls), "accepted");
});
