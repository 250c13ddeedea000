// Fills a member, saves a snapshot, kills the member with entries that are only in its WAL, and archives its files.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { filesIn } from "../../../server/lib/data-files.ts";
import { freeUrls } from "../../support/members.ts";
import { quorateProgram, repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../../tools/cli/run-program.ts";
import {
  app,
  type ClusterState,
  clientOptions,
  type FixtureMember,
  late,
  type Manifest,
  readState,
  root,
  startFixtureMember,
  unflushedValue,
} from "./fixture.ts";
import { type WrittenRecipes, writeRecipes } from "./fixture-recipes.ts";

/** The build that writes a fixture. */
export interface FixtureBuild extends Pick<Manifest, "hasManagedCertificates" | "hasRecoveryKey"> {
  readonly program: string;
  /** Uses the build's own SDK. `close` is called after the member has been killed. */
  writeRecipes(options: ClientOptions): Promise<{ readonly recipes: WrittenRecipes; close(): Promise<void> }>;
}

export const thisBuild: FixtureBuild = {
  program: quorateProgram,
  hasManagedCertificates: true,
  hasRecoveryKey: true,
  async writeRecipes(options) {
    const client = await connect({ ...options, session: { ttl: "24h" } });
    const recipes = await writeRecipes(client);
    return { recipes, close: () => assert.rejects(client.close({ timeout: 100 })) };
  },
};

/** A lease with a shorter TTL could expire during a test. A start renews every lease, so its age does not matter. */
const minLeaseTtlMs = 3600_000;

/** @param hostName That of this machine, which must not be in any file. */
export async function writeFixture(archive: string, hostName: string, build = thisBuild): Promise<void> {
  using scratch = scopedTempDir();
  const dir = scratch.path;
  const { hasManagedCertificates } = build;
  const member = { ...(await freeUrls(hasManagedCertificates ? "https" : "http")), dir, hasManagedCertificates };
  writeFileSync(join(dir, "manifest.json"), JSON.stringify(await fill(member, build), undefined, 2));
  // The files of the directory lock name the machine.
  for (const { name } of filesIn("member").filter(({ place }) => place === "locked"))
    rmSync(join(dir, "data", "member", name), { recursive: true, force: true });
  rmSync(join(dir, "home"), { recursive: true, force: true });
  checkFiles(dir, hostName);
  execFileSync("tar", ["-czf", archive, "--owner=0", "--group=0", "--numeric-owner", ...readdirSync(dir)], {
    cwd: dir,
  });
}

async function fill(member: FixtureMember, build: FixtureBuild): Promise<Manifest> {
  const { program, hasManagedCertificates, hasRecoveryKey } = build;
  await using server = await startFixtureMember(member, { program });
  if (!hasManagedCertificates) await enableAuth(member);
  await using client = await connect(clientOptions(member));
  const firstRevision = await writeKeysAndUsers(client);
  const writer = await build.writeRecipes(clientOptions(member));
  for (const { id, ttlMs } of (await readState(client)).leases)
    if (ttlMs < minLeaseTtlMs) await client.lease.revoke(BigInt(id));

  const login = hasManagedCertificates
    ? [`--pki-dir=${join(member.dir, "pki")}`]
    : [`--endpoints=${member.clientUrl}`, `--user=${root.username}:${root.password}`];
  const env = { ...cleanEnvironment(), ...longTimeouts };
  const cli = (...args: string[]) => mustRun(process.execPath, [program, ...args, ...login], { env });
  if (hasRecoveryKey)
    writeFileSync(join(member.dir, "recovery-key.txt"), (await cli("cert", "create-recovery-key", "--yes")).stdout);
  let snapshot = await readState(client);
  // The recipes delete their idempotency keys in the background. Saving a snapshot also flushes the store.
  await waitFor("no key changes while a snapshot is saved", async () => {
    const { revision } = snapshot;
    await cli("snapshot", "save", join(member.dir, "snapshot.db"));
    snapshot = await readState(client);
    return snapshot.revision === revision;
  });

  const dataDir = await writeUnflushed(client);
  const { header } = await client.cluster.list();
  await server.kill();
  await writer.close();
  const ids = { clusterId: String(header.clusterId), memberId: String(header.memberId) };
  return { hasManagedCertificates, hasRecoveryKey, ...ids, firstRevision, recipes: writer.recipes, snapshot, dataDir };
}

async function enableAuth({ clientUrl }: FixtureMember): Promise<void> {
  await using client = await connect({ endpoints: clientUrl });
  await client.auth.users.add(root.username, root.password);
  await client.auth.users.grantRole(root.username, "root");
  await client.auth.enable();
}

/** Leaves rows in every table but `alarms`. Returns the revision of the first version of `app/key`. */
async function writeKeysAndUsers(client: Client): Promise<string> {
  await client.auth.roles.add("app");
  await client.auth.roles.grantPermission("app", "readwrite", { prefix: "app/" });
  await client.auth.users.add(app.username, app.password);
  await client.auth.users.grantRole(app.username, "app");

  await client.kv.put("app/deleted", "compacted");
  await client.kv.delete("app/deleted");
  const { revision } = await client.kv.put("app/key", "first");
  await client.kv.compact(revision);
  await client.kv.put("app/key", "second");
  for (const value of ["first", "second"]) await client.kv.put(`app/${"long".repeat(500)}`, value);
  await client.kv.put("app/overflow-pages", "0123456789".repeat(2000));
  await client.kv.put("app/leased", "flushed", { leaseId: (await client.lease.grant({ ttl: "24h" })).id });

  const { member } = await client.cluster.add([(await freeUrls("https")).peerUrl], { isLearner: true });
  await client.cluster.remove(member.id);
  return String(revision);
}

async function writeUnflushed(client: Client): Promise<ClusterState> {
  await client.kv.put("app/last", unflushedValue, { leaseId: (await client.lease.grant({ ttl: "48h" })).id });
  await client.kv.delete("app/overflow-pages");
  await client.auth.users.add(late.username, late.password);
  await client.auth.users.grantRole(late.username, "app");
  return readState(client);
}

function checkFiles(dir: string, hostName: string): void {
  for (const name of readdirSync(dir, { recursive: true, encoding: "utf8" })) {
    if (!statSync(join(dir, name)).isFile()) continue;
    const bytes = readFileSync(join(dir, name));
    // The recipes store host names as JSON strings. Without the quotes, a short name would occur by chance.
    for (const text of [dir, repositoryRoot, JSON.stringify(hostName)])
      assert(!bytes.includes(text), `${name} contains ${text}`);
    if (name.endsWith("data.mdb")) assert(!bytes.includes(unflushedValue), "the member flushed before it was killed");
  }
}
