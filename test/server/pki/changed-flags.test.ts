// A member with managed certificates that is started again with other flags.
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { startLocalMember } from "../../support/local-member.ts";
import { ManagedCluster } from "./managed-cluster.ts";

test("a member does not fall back to plaintext if its --pki-dir is omitted", async () => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define("init", `--pki-dir=${join(cluster.dir, "custom")}`));
  await cluster.stop(node);
  const runInPlaintext = async () => (await startLocalMember(node.dataDir)).close();
  await assert.rejects(
    runInPlaintext,
    /Set --pki-dir; to run without TLS for clients or peers, delete .*requires-tls$/,
  );
  await assert.rejects(startLocalMember(node.dataDir, undefined, ["--auto-tls", "--peer-auto-tls"]), /Set --pki-dir/);
  const [https, http] = ["https://127.0.0.1:0", "http://localhost:0"];
  const tls = ["--auto-tls", "--peer-auto-tls", `--listen-client-urls=${https}`, `--listen-peer-urls=${https}`];
  const runWithTls = async (...flags: string[]) =>
    (await startLocalMember(node.dataDir, undefined, [...tls, ...flags])).close();
  for (const flag of ["listen-client-urls", "listen-peer-urls"])
    await assert.rejects(runWithTls(`--${flag}=${https},${http}`), /Set --pki-dir/);
  await assert.rejects(runWithTls(`--listen-client-http-urls=${http}`), /Set --pki-dir/);
  await runWithTls();
  rmSync(join(node.dataDir, "member", "requires-tls"));
  await runInPlaintext();
});

test("`init` registers a new peer URL after a port conflict, but not once it has succeeded", async () => {
  await using cluster = new ManagedCluster();
  const first = await cluster.define("init");
  {
    await using occupant = createServer().listen(Number(new URL(first.peerUrl).port), "127.0.0.1");
    await once(occupant, "listening");
    await assert.rejects(cluster.start(first), /EADDRINUSE|in use/);
  }
  const second = await cluster.define("init", `--data-dir=${first.dataDir}`);
  for (const node of [second, first]) {
    const { replica, memberId } = (await cluster.start(node)).member!;
    assert.deepEqual(replica.machine.members.get(memberId)?.peerUrls, [second.peerUrl]);
    await cluster.stop(node);
  }
});
