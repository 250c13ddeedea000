// The contents of a fixture, and how to run a member on it. See fixtures/README.md.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { bytesCodec, type Client, type ClientOptions } from "../../../sdk/index.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { type MemberUrls, memberFlags } from "../../support/members.ts";
import { quorateProgram, repositoryRoot } from "../../support/paths.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";
import { cleanEnvironment } from "../../tools/cli/run-program.ts";
import type { WrittenRecipes } from "./fixture-recipes.ts";

export const fixturesDir = join(repositoryRoot, "test", "robustness", "upgrade", "fixtures");
export const fixturePath = (schema: number, featureVersion: number): string =>
  join(fixturesDir, `schema-${schema}-feature-${featureVersion}.tar.gz`);

export const root = { username: "root", password: "root secret" };
export const app = { username: "app", password: "app secret" };
/** A user that was added after the last flush. */
export const late = { username: "late", password: "late secret" };
/** A value that was written after the last flush. */
export const unflushedValue = "only in the WAL";

/** What clients can read of a cluster. Nothing in it depends on the time. */
export interface ClusterState {
  readonly revision: string;
  /** Each has the key, the value in base64, the create and mod revisions, the version and the lease. */
  readonly keys: readonly string[];
  readonly leases: readonly { readonly id: string; readonly ttlMs: number; readonly keys: readonly string[] }[];
  readonly users: readonly (readonly [name: string, roles: readonly string[]])[];
  readonly roles: readonly string[];
}

/** `manifest.json`: what the build that wrote the fixture returned to its clients. */
export interface Manifest {
  readonly hasManagedCertificates: boolean;
  /** Whether the snapshot has the CAs, encrypted to `recovery-key.txt`. */
  readonly hasRecoveryKey: boolean;
  readonly clusterId: string;
  readonly memberId: string;
  /** The revision of the first version of `app/key`, at which the history is compacted. */
  readonly firstRevision: string;
  readonly recipes: WrittenRecipes;
  readonly snapshot: ClusterState;
  readonly dataDir: ClusterState;
}

export function unpackFixture(archive: string, dir: string): Manifest {
  execFileSync("tar", ["-xz"], { cwd: dir, input: readFileSync(archive) });
  return JSON.parse(readFileSync(join(dir, "manifest.json"), "utf8"));
}

export async function readState(client: Client): Promise<ClusterState> {
  const { items, revision } = await client.kv.list({ prefix: "" }, { codec: bytesCodec });
  const keys = items.map(({ key, value, createRevision, modRevision, version, leaseId }) =>
    [key, Buffer.from(value).toString("base64"), createRevision, modRevision, version, leaseId].join(" "),
  );
  const leases = [];
  for (const id of (await client.lease.list()).map(String).sort()) {
    const lease = await client.lease.timeToLive(BigInt(id), { keys: true });
    leases.push({ id, ttlMs: lease!.grantedTtlMs, keys: [...lease!.keys].sort() });
  }
  const users = [];
  for (const name of (await client.auth.users.list()).users)
    users.push([name, (await client.auth.users.get(name)).roles] as const);
  return { revision: String(revision), keys, leases, users, roles: (await client.auth.roles.list()).roles };
}

/** A member whose files are `data` and `pki` in `dir`. */
export interface FixtureMember extends MemberUrls {
  readonly dir: string;
  readonly hasManagedCertificates: boolean;
}

export const settingsOf = (member: FixtureMember) => ({
  ...member,
  name: "m1",
  dataDir: join(member.dir, "data"),
  initialCluster: `m1=${member.peerUrl}`,
});

export interface LaunchSettings {
  readonly program?: string;
  readonly args?: readonly string[];
  readonly env?: { readonly [name: string]: string };
}

/** Resolves when the member is ready. */
export async function startFixtureMember(
  member: FixtureMember,
  { program = quorateProgram, args = [], env }: LaunchSettings = {},
): Promise<TestProcess> {
  const { dir, hasManagedCertificates } = member;
  const command = hasManagedCertificates ? ["init", `--pki-dir=${join(dir, "pki")}`] : [];
  const flags = [...memberFlags(settingsOf(member)), "--bcrypt-cost=4", ...args];
  const home = { XDG_CONFIG_HOME: join(dir, "home"), XDG_STATE_HOME: join(dir, "home") };
  const child = launch(process.execPath, [program, ...command, ...flags], {
    env: { ...cleanEnvironment(), ...home, ...env },
  });
  try {
    await child.waitForOutput(readyText, 120_000);
    return child;
  } catch (error) {
    await child.kill();
    throw error;
  }
}

/** Call it once the member has started, because that renews the certificates if they have expired. */
export function clientOptions(member: FixtureMember, credentials = root): ClientOptions {
  const options = { endpoints: member.clientUrl, requestTimeout: 60_000 };
  if (!member.hasManagedCertificates) return { ...options, credentials };
  const pki = join(member.dir, "pki");
  const [caFile, certFile] = [caFileOf(pki, "client"), leafFileOf(pki, "root")];
  // The member requires a certificate, but a password takes precedence over its user. Root has no password.
  return { ...options, tls: { caFile, certFile, keyFile: certFile }, ...(credentials !== root && { credentials }) };
}
