// One member in this process, with auth enabled and a snapshot file. A mutated build can load it, unlike the bundled program.
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../sdk/index.ts";
import type { RunningMember } from "../../../server/server.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { freeUrls, identityFlags, memberFlags } from "../../support/members.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import type { Site } from "./drill.ts";

export interface LocalSite extends Site, AsyncDisposable {
  readonly endpoint: string;
  readonly peerUrl: string;
  readonly snapshot: string;
  /** Starts the member; with an empty data directory, as a new cluster without auth. */
  start(): Promise<void>;
}

const credentials = { username: "root", password: "secret" };

/** Runs a command in this process, asserts that it succeeds, and returns its stderr. */
export async function quorate(...args: readonly string[]): Promise<string> {
  const { status, stderr } = await runInProcess(args);
  assert.equal(status, 0, stderr);
  return stderr;
}

export async function startLocalSite(dir: string): Promise<LocalSite> {
  const { clientUrl: endpoint, peerUrl } = await freeUrls();
  const [dataDir, snapshot] = [join(dir, "data"), join(dir, "snapshot.db")];
  const settings = { dataDir, clientUrl: endpoint, peerUrl };
  let member: RunningMember | undefined;
  const start = async (): Promise<void> => {
    member = await startLocalMember(dataDir, undefined, [...memberFlags(settings), "--bcrypt-cost=4"]);
  };
  const destroy = async (): Promise<void> => {
    await member?.close();
    rmSync(dataDir, { recursive: true, force: true });
  };
  await start();
  await using admin = await connect(endpoint);
  await admin.auth.users.add(credentials.username, credentials.password);
  await admin.auth.users.grantRole(credentials.username, "root");
  await admin.auth.enable();
  return {
    endpoint,
    peerUrl,
    snapshot,
    clientOptions: { endpoints: endpoint, credentials },
    start,
    destroy,
    backUp: async () =>
      void (await quorate("snapshot", "save", snapshot, `--endpoints=${endpoint}`, "--user=root:secret")),
    async restore(flags) {
      await quorate("snapshot", "restore", snapshot, ...identityFlags(settings), ...flags);
      await start();
    },
    [Symbol.asyncDispose]: destroy,
  };
}
