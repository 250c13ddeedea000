// A member in this process, on real files: quick to start, to stop and to start again on what was done to its files.
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { resolveConfig } from "../../server/cli/serve/resolve-config.ts";
import { type Logger, silentLogger } from "../../server/lib/logger.ts";
import { type Member, startMember } from "../../server/server.ts";

/** Starts a member and resolves once it serves, on ports that are free. `more`: further flags. */
export async function startLocalMember(
  dataDir: string,
  onFailed: (error: unknown) => void = (error) => assert.fail(String(error)),
  more: readonly string[] = [],
  logger: Logger = silentLogger,
): Promise<Member> {
  const url = "http://127.0.0.1:0";
  const flags = ["--data-dir", dataDir, "--listen-client-urls", url, "--advertise-client-urls", url];
  const resolved = await resolveConfig([...flags, "--listen-peer-urls", url, ...more], {});
  assert(resolved.kind === "config");
  return startMember(resolved.config.member, { logger, onFailed });
}

/** Everything below a folder, to see whether anything has changed. Locks come and go with processes. */
export function contentOf(folder: string): string {
  const names = readdirSync(folder, { recursive: true }) as string[];
  return names
    .filter((name) => !/(^|\/)(holder(\/.*)?|lock\.mdb|spare\.tmp)$/.test(name))
    .sort()
    .map((name) => {
      const path = join(folder, name);
      return statSync(path).isFile() ? `${name} ${readFileSync(path).toString("base64")}` : name;
    })
    .join("\n");
}

/** A copy of a folder, without what only a running process has. */
export function copyOf(from: string, to: string): string {
  cpSync(from, to, { recursive: true, filter: (path) => !/\/holder$/.test(path) });
  return to;
}
