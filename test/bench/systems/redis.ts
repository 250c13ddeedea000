// One Redis server with fsync.
import { firstMissing } from "../../compat/interop/prepare.ts";
import { mustRun } from "../../support/process.ts";
import { UsageError } from "../options.ts";
import { startRedis } from "../sdk/sdk.ts";
import type { Site, System } from "./system.ts";

/** @throws UsageError if Redis is not installed. */
export async function redisVersion(): Promise<string> {
  if (firstMissing("redis-server") !== undefined)
    throw new UsageError("failed to start Redis: it is not installed; run apt-get install redis-server");
  return (await mustRun("redis-server", ["--version"])).stdout.trim().replace(/ server v=(\S+).*/, " $1");
}

export async function startOneRedis({ workDir, started }: Site): Promise<System> {
  const version = await redisVersion();
  const { child, endpoints } = await startRedis(false, workDir);
  started.push(child);
  return {
    version,
    suspend: () => child.suspend(),
    async resume() {
      child.resume();
      return { kind: "redis", endpoint: endpoints[0]!, followers: [] };
    },
  };
}
