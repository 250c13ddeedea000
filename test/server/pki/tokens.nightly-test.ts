// Join tokens: the `token` commands against a member, and the verification of what they store.
import assert from "node:assert/strict";
import { test } from "node:test";
import { formatJoinToken, generateJoinToken, listTokens, verifyJoinToken } from "../../../server/pki/join-token.ts";
import { registerJoinToken } from "../../../server/pki/token-store.ts";
import type { OpenMember } from "../../../server/server.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const hourMs = 3600_000;

test("join tokens", async (t) => {
  await using member = (await startLocalMember(tempDir(t), undefined, ["--bcrypt-cost=4"])) as OpenMember;
  const { replica } = member;
  const { settings } = replica.machine;
  const run = (...args: string[]) => runInProcess([`--endpoints=${member.clientUrls[0]}`, ...args]);
  const must = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await run(...args);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  const create = async (...flags: string[]): Promise<{ id: string; token: string }> =>
    JSON.parse(await must("token", "create", ...flags));
  const verdict = (token: string, afterMs = 0): string => {
    const result = verifyJoinToken(settings, token, { nowMs: Date.now() + afterMs });
    return result.ok ? "valid" : result.reason;
  };

  await t.test("a token is valid until it expires or is revoked, and only with its secret", async () => {
    const { id, token } = await create("--description=m2");
    assert.equal(verdict(token, 23 * hourMs), "valid");
    assert.match(verdict(token, 25 * hourMs), /expired at/);
    assert.match(verdict(formatJoinToken({ ...generateJoinToken(), id }), 25 * hourMs), /unknown or revoked/);
    assert.match(verdict(`${token}x`), /malformed/);
    const secret = token.split(".")[2]!;
    const listed = await must("token", "list");
    assert.equal(JSON.parse(listed)[0].description, "m2");
    assert(!`${listed}${settings.list("")}`.includes(secret));
    await must("token", "revoke", token);
    assert.match(verdict(token), /unknown or revoked/);
    assert.match((await run("token", "revoke", id)).stderr, /unknown ID/);
  });

  await t.test("a generated token can be registered once, without expiry", async () => {
    const token = (await must("token", "generate")).trim();
    assert.equal((await create("--ttl=0", `--token=${token}`)).token, token);
    assert.equal(verdict(token, 1e6 * hourMs), "valid");
    assert.match((await run("token", "create", `--token=${token}`)).stderr, /exists/);
  });

  await t.test("creating a token deletes those that expired long ago", async () => {
    const { id } = await create();
    const token = generateJoinToken();
    const options = { nowMs: Date.now() + 9 * 24 * hourMs, ttlMs: 0, description: "" };
    await registerJoinToken(replica, token, options);
    assert.equal(verdict(formatJoinToken(token)), "valid");
    assert(!listTokens(settings).some((stored) => stored.id === id));
  });

  await t.test("the token commands require the root role", async () => {
    const { id } = await create();
    for (const user of ["root", "app"]) await must("user", "add", `${user}:secret`);
    await must("auth", "enable");
    for (const args of [["create"], ["list"], ["revoke", id]]) {
      assert.match((await run("token", ...args)).stderr, /user name is empty/);
      assert.match((await run("token", ...args, "--user=app:secret")).stderr, /permission denied/);
      await must("token", ...args, "--user=root:secret");
    }
  });
});
