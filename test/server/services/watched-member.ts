// Runs an in-process member under attack. Error logs, unhandled rejections and exits count as failures, and the member
// must still serve afterwards.
import assert from "node:assert/strict";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { startLocalMember } from "../../support/local-member.ts";

export interface WatchedMember {
  readonly url: string;
  /** The failures so far. */
  readonly faults: readonly string[];
  /** Peak RSS sampled by {@link look}. */
  readonly residentBytesMax: number;
  look(): void;
}

/** Runs `attack` against a fresh member. @param args Further flags for it. */
export async function withWatchedMember(
  dataDir: string,
  attack: (member: WatchedMember) => Promise<void>,
  args: readonly string[] = [],
): Promise<void> {
  const faults: string[] = [];
  const logger: StructuredLogger = {
    log: (level, message, fields) => {
      if (level === "error") faults.push(`${message} ${JSON.stringify(fields)}`);
    },
    child: () => logger,
  };
  const onRejection = (error: unknown): void => {
    faults.push(`unhandled rejection: ${String(error)}`);
  };
  process.on("unhandledRejection", onRejection);
  const member = await startLocalMember(dataDir, (error) => faults.push(String(error)), args, logger);
  const url = member.clientUrls[0]!;
  let residentBytesMax = 0;
  try {
    await attack({
      url,
      faults,
      get residentBytesMax() {
        return residentBytesMax;
      },
      look: () => {
        residentBytesMax = Math.max(residentBytesMax, process.memoryUsage().rss);
      },
    });
    assert.equal((await fetch(`${url}/health`)).status, 200);
  } finally {
    await member.close();
    process.off("unhandledRejection", onRejection);
  }
  assert.deepEqual(faults, []);
}
