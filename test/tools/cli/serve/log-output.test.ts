// Log rotation after the files were changed externally.
import assert from "node:assert/strict";
import fs, {
  closeSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { openLogOutputs } from "../../../../tools/cli/serve/log-output.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";

/** A log whose next line exceeds the size limit. */
function openFullLog(t: TestContext, compresses = false) {
  const scratch = tempDir(t);
  const dir = join(scratch, "logs");
  const path = join(dir, "q.log");
  mkdirSync(dir);
  const rotation = { maxSizeBytes: 100, maxAgeDays: 0, maxBackups: 1, isLocalTime: false, compresses };
  const write = openLogOutputs({ level: "info", format: "json", outputs: [path], rotation });
  write("x".repeat(100));
  return { scratch, dir, path, write };
}

for (const deleted of ["path", "dir"] as const) {
  test(`rotation starts a new file after the log's ${deleted === "dir" ? "directory" : "file"} was deleted`, (t) => {
    const log = openFullLog(t);
    rmSync(log[deleted], { recursive: true });
    log.write("first\n");
    log.write("second\n");
    assert.equal(readFileSync(log.path, "utf8"), "first\nsecond\n");
  });
}

test("a failed rotation keeps the open file, touches no other descriptor, and is retried", (t) => {
  const { scratch, dir, path, write } = openFullLog(t);
  const stderr = t.mock.method(process.stderr, "write", () => true);
  renameSync(dir, join(scratch, "moved"));
  writeFileSync(dir, "a file in place of the directory");
  write("first\n");
  // It would reuse the log's descriptor if that had been closed.
  const other = openSync(join(scratch, "other"), "w");
  write("second\n");
  closeSync(other);
  assert.equal(readFileSync(join(scratch, "other"), "utf8"), "");
  assert.match(readFileSync(join(scratch, "moved", "q.log"), "utf8"), /^x+first\nsecond\n$/);
  assert.equal(stderr.mock.callCount(), 1);

  rmSync(dir);
  write("third\n");
  assert.equal(readFileSync(path, "utf8"), "third\n");
});

test("a backup that cannot be removed does not stop rotation", (t) => {
  const { dir, path, write } = openFullLog(t);
  const stderr = t.mock.method(process.stderr, "write", () => true);
  mkdirSync(join(dir, "q-2020-01-01T00-00-00.000.log"));
  write("first\n");
  assert.equal(readFileSync(path, "utf8"), "first\n");
  assert.match(String(stderr.mock.calls[0]?.arguments[0]), /^failed to remove/);
});

test("a backup that is removed before its compression starts leaves no temporary file", async (t) => {
  const { dir, write } = openFullLog(t, true);
  // Streams open their files in the thread pool, in any order. Let the source fail first.
  const { open } = fs;
  const held: (() => void)[] = [];
  let hasSourceFailed = false;
  t.mock.method(fs, "open", (path: string, flags: string, mode: number, done: (...result: unknown[]) => void) => {
    if (flags === "w") return held.push(() => done(null, openSync(path, flags, mode)));
    return open(path, flags, mode, (...result) => {
      done(...result);
      setImmediate(() => (hasSourceFailed = true));
    });
  });
  write("first\n");
  rmSync(join(dir, readdirSync(dir).find((name) => /^q-.*\.log$/.test(name))!));
  await waitFor("the backup could not be opened", () => hasSourceFailed);
  for (const finish of held) finish();
  await waitFor("only the log is left", () => readdirSync(dir).join() === "q.log");
});
