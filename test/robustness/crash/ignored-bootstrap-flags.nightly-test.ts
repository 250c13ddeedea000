// Bootstrap flags that contradict the data directory are ignored with a warning.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("a member logs that it ignores the bootstrap flags of another cluster", async (t) => {
  const dataDir = join(tempDir(t), "data");
  const start = async (...flags: readonly string[]): Promise<string> => {
    const warnings: string[] = [];
    const logger: StructuredLogger = {
      ...silentLogger,
      log: (level, message) => {
        if (level === "warn") warnings.push(message);
      },
    };
    const member = await startLocalMember(dataDir, undefined, flags, logger);
    await member.close();
    return warnings.join("\n");
  };
  const own = "http://127.0.0.1:4001";
  const asItBegan = ["--name=a", `--initial-advertise-peer-urls=${own}`, `--initial-cluster=a=${own}`];
  assert.doesNotMatch(await start(...asItBegan), /--data-dir|--peer-urls/);
  assert.doesNotMatch(await start(...asItBegan), /--data-dir|--peer-urls/);
  assert.doesNotMatch(await start("--name=a"), /--data-dir|--peer-urls/);

  const other = `--initial-cluster=a=${own},b=http://127.0.0.1:4002`;
  const joining = await start(
    "--name=a",
    `--initial-advertise-peer-urls=${own}`,
    other,
    "--initial-cluster-state=existing",
  );
  assert.match(joining, /none of its other members .*4002.* start with an empty --data-dir/);

  const moved = "http://127.0.0.1:4003";
  const elsewhere = await start("--name=a", `--initial-advertise-peer-urls=${moved}`, `--initial-cluster=a=${moved}`);
  assert.match(
    elsewhere,
    /http:\S*4003: .* registered at http:\S*4001.* quorate member update \w+ --peer-urls=http:\S*4003/,
  );
});
