// Runs a member in this process with a real data directory.
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { type StructuredLogger, silentLogger } from "../../lib/log/logger.ts";
import { type RunningMember, startMember } from "../../server/server.ts";
import { resolveConfig } from "../../tools/cli/serve/resolve-config.ts";
import { withoutBackups } from "./members.ts";

/** Starts a member on ephemeral ports and resolves when it is ready. `more` lists additional flags. */
export async function startLocalMember(
  dataDir: string,
  onFailed: (error: unknown) => void = (error) => assert.fail(String(error)),
  more: readonly string[] = [],
  logger: StructuredLogger = silentLogger,
): Promise<RunningMember> {
  const url = "http://127.0.0.1:0";
  const flags = ["--data-dir", dataDir, "--listen-client-urls", url, "--advertise-client-urls", url];
  const resolved = await resolveConfig([...flags, "--listen-peer-urls", url, ...withoutBackups(more)], {});
  assert(resolved.kind === "config");
  return startMember(resolved.config.member, { logger, onFailed });
}

/** Serializes a directory tree, for detecting changes. Lock files, run markers and the preallocated WAL segment are omitted. */
export function contentOf(dir: string): string {
  const names = readdirSync(dir, { recursive: true }) as string[];
  return names
    .filter((name) => !/(^|\/)(holder(\/.*)?|lock\.mdb|spare\.tmp|run-\d+)$/.test(name))
    .sort()
    .map((name) => {
      const path = join(dir, name);
      return statSync(path).isFile() ? `${name} ${readFileSync(path).toString("base64")}` : name;
    })
    .join("\n");
}

/** Copies a data directory without its lock. */
export function copyOf(from: string, to: string): string {
  cpSync(from, to, { recursive: true, filter: (path) => !/\/holder$/.test(path) });
  return to;
}
