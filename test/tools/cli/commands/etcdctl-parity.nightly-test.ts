// Compares output and exit status with etcdctl 3.5, on Quorate and on etcd. Each program gets its own server.
// A comparison with recorded results needs no etcdctl.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../../support/paths.ts";
import { programPath, requires } from "../../../support/requirements.ts";
import { quorateTarget, type Target, targets } from "../../../support/server-under-test.ts";
import { allowed } from "./etcdctl-differences.ts";
import { type CommandResult, type Row, readRows, runRow } from "./etcdctl-rows.ts";

interface Recorded {
  readonly version: string;
  readonly answers: { readonly [row: string]: readonly CommandResult[] };
}

const rows = readRows();
const recorded = JSON.parse(
  readFileSync(join(repositoryRoot, "test/tools/cli/commands/etcdctl-3.5.recorded.json"), "utf8"),
) as Recorded;

test("every etcdctl command in the table has recorded output from etcd", () => {
  for (const { text } of rows)
    assert(recorded.answers[text] !== undefined, `missing from the recording; run record.ts: ${text}`);
});

test(`output matches the recording of etcdctl ${recorded.version}`, async () => {
  assert.deepEqual(await compare(quorateTarget(), rows), []);
});

for (const target of targets()) {
  // Commands that never reach a server need only one target.
  const some = target.name === "quorate" ? rows : rows.filter(({ isLocal }) => !isLocal);
  test(`output matches etcdctl on ${target.name}`, requires("etcdctl 3.5"), async () => {
    assert.deepEqual(await compare(target, some, programPath("etcdctl 3.5")), []);
  });
}

/** Returns the differences from `etcdctl`, or without it from the recording. */
async function compare(target: Target, some: readonly Row[], etcdctl?: string): Promise<unknown[]> {
  // The output includes the server version, so report the recorded one.
  const env = { QUORATE_API_VERSION: recorded.version };
  await using ours = await target.start({ env });
  await using theirs = etcdctl === undefined ? undefined : await target.start({ env });
  const { etcdserver } = (await (await fetch(`${ours.endpoint}/version`)).json()) as { etcdserver: string };
  const withServerVersion = (result: CommandResult): CommandResult => ({
    ...result,
    stdout: result.stdout.replaceAll(recorded.version, etcdserver),
  });
  const differences: unknown[] = [];
  const seen = new Map<string, number>();
  for (const row of some) {
    const nth = seen.get(row.text) ?? 0;
    seen.set(row.text, nth + 1);
    const [found, expected] = await Promise.all([
      runRow(undefined, ours.endpoint, row),
      theirs === undefined || etcdctl === undefined
        ? withServerVersion(recorded.answers[row.text]![nth]!)
        : runRow(etcdctl, theirs.endpoint, row),
    ]);
    // etcdctl makes the change before it rejects the format, and later rows depend on that change.
    if (/^(put -w table|-w table lease grant) /.test(row.text))
      await runRow(undefined, ours.endpoint, { ...row, args: [...row.args, "-w", "simple"] });
    if (isSame(found, expected) || allowed(row.text, found, expected)) continue;
    differences.push({ row: row.text, found, expected });
  }
  return differences;
}

const isSame = (a: CommandResult, b: CommandResult): boolean =>
  a.status === b.status && a.stdout === b.stdout && a.error === b.error;
