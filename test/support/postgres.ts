// Finds and starts a real PostgreSQL server.
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "./free-ports.ts";
import { launch, mustRun } from "./process.ts";
import type { Requirement } from "./requirements.ts";

/** The client library, for `installPackages`. */
export const pgPackage = "pg@8.23.1";

/** Debian installs PostgreSQL's server binaries outside PATH, in one directory per version. */
const debianFolder = "/usr/lib/postgresql";

/** Returns the directory of PostgreSQL's server binaries. */
export function findPostgres(): string | undefined {
  const versions = existsSync(debianFolder) ? readdirSync(debianFolder).sort((a, b) => Number(b) - Number(a)) : [];
  return [...(process.env["PATH"] ?? "").split(":"), ...versions.map((version) => join(debianFolder, version, "bin"))]
    .filter((folder) => folder !== "")
    .find((folder) => ["initdb", "postgres", "psql"].every((program) => existsSync(join(folder, program))));
}

/** PostgreSQL refuses to run as root, so map root to another UID in a user namespace. */
export const asOrdinaryUser = process.getuid?.() === 0 ? ["unshare", "--map-user=1000", "--map-group=1000"] : [];

export function canRunPostgres(): boolean {
  const [program, ...args] = [...asOrdinaryUser, "true"];
  return spawnSync(program!, args).status === 0;
}

export const requiresPostgres = (): Requirement => ({
  skip: (findPostgres() === undefined || !canRunPostgres()) && "requires PostgreSQL, and user namespaces for root",
});

/**
 * Starts a server with a new database in `dataDir`, which must be empty or missing.
 * @param files Contents by name, such as `pg_hba.conf`, to write to `dataDir` before the server starts.
 */
export async function startPostgres(
  dataDir: string,
  files: Readonly<Record<string, string>> = {},
): Promise<AsyncDisposable & { readonly url: string }> {
  const binDir = findPostgres();
  if (binDir === undefined) throw new Error("failed to find PostgreSQL: it is not installed; see docs/CONTRIBUTING.md");
  const commandOf = (name: string, ...args: string[]) => {
    const [program, ...rest] = [...asOrdinaryUser, join(binDir, name), "-D", dataDir, ...args];
    return [program!, rest] as const;
  };
  await mustRun(...commandOf("initdb", "--username=postgres", "--auth=trust", "--no-locale"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dataDir, name), text, { mode: 0o600 });
  const [port] = await freePorts(1);
  const flags = [
    "--listen_addresses=127.0.0.1",
    `--port=${port}`,
    "--unix_socket_directories=",
    "--max_connections=200",
  ];
  const child = launch(...commandOf("postgres", ...flags));
  await child.waitForOutput("ready to accept connections");
  return { url: `postgres://postgres@127.0.0.1:${port}`, [Symbol.asyncDispose]: async () => void (await child.stop()) };
}
