import { type DisposableTempDir, mkdtempDisposableSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

/**
 * Creates a temporary directory that is removed after the test and its `after` hooks. A hook would remove it too early:
 * hooks run in registration order, so the servers that use the directory would still be running.
 */
export function tempDir(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.signal.addEventListener("abort", () => rmSync(dir, { recursive: true, force: true }), { once: true });
  return dir;
}

/** Creates a temporary directory for `using`, where there is no test to own it. */
export const scopedTempDir = (): DisposableTempDir => mkdtempDisposableSync(join(tmpdir(), "quorate-test-"));
