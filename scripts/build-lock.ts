// Keeps two processes from installing or building in one checkout at once. No library is installed yet.
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "./paths.ts";

const lockPrefix = ".build-lock-";
const maxLockRetryMs = 500;
const lockTimeoutMinutes = 20;

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
}

/** Returns the lock file of another running process, if any. Deletes those of processes that were killed. */
function findOtherLock(): string | undefined {
  for (const name of readdirSync(root).filter((each) => each.startsWith(lockPrefix))) {
    const pid = Number(name.slice(lockPrefix.length));
    if (!isRunning(pid)) rmSync(join(root, name), { force: true });
    else if (pid !== process.pid) return name;
  }
  return undefined;
}

/**
 * Holds the lock until this process exits. Each process has its own lock file, because two could take over a shared one
 * at once after its holder was killed.
 */
export async function lock(): Promise<void> {
  const file = join(root, `${lockPrefix}${process.pid}`);
  process.once("exit", () => rmSync(file, { force: true }));
  const deadlineMs = performance.now() + lockTimeoutMinutes * 60_000;
  for (let attempt = 1; ; attempt++) {
    writeFileSync(file, "");
    const other = findOtherLock();
    if (other === undefined) return;
    rmSync(file, { force: true });
    // The holder may hang, or another program may have the process ID of a killed one.
    if (performance.now() >= deadlineMs) {
      const cause = `process ${other.slice(lockPrefix.length)} still holds it after ${lockTimeoutMinutes} minutes`;
      process.stderr.write(
        `quorate: failed to acquire the build lock: ${cause}; if it is not a build, delete ${other}\n`,
      );
      process.exit(1);
    }
    if (attempt === 1) process.stderr.write(`quorate: waiting for another build; if there is none, delete ${other}\n`);
    // Random, so that two processes that have both withdrawn do not collide again.
    await sleep(Math.random() * maxLockRetryMs);
  }
}
