// Runs a tutorial on three Quorate members and compares it with etcd-3.5.recorded.json, which record.ts regenerates.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { quorateProgram, repositoryRoot } from "../../../support/paths.ts";
import { sleep } from "../../../support/wait.ts";
import { type CommandResult, normalizeResult } from "../commands/etcdctl-rows.ts";
import { withoutDifferences } from "./differences.ts";
import { readSteps, Session, type Step } from "./session.ts";

interface Recorded {
  readonly version: string;
  readonly answers: readonly ({ readonly step: string } & CommandResult)[];
}

const recorded = JSON.parse(
  readFileSync(join(repositoryRoot, "test/tools/cli/tutorial/etcd-3.5.recorded.json"), "utf8"),
) as Recorded;

/** Timeout for eventually consistent steps on a busy machine. */
const retryTimeoutMs = 60_000;

test(`the tutorial's output matches etcd ${recorded.version}`, async () => {
  const steps = readSteps();
  assert.deepEqual(
    recorded.answers.map(({ step }) => step),
    steps.map(({ text }) => text),
    "session.txt has changed; run record.ts",
  );
  // The output includes the server version, so report the recorded one.
  const env = { QUORATE_API_VERSION: recorded.version };
  const server = { command: [process.execPath, quorateProgram] as const, env, moreConfig: "enable-v2: true\n" };
  await using session = await Session.begin({ server });
  const differences: unknown[] = [];
  for (const [index, step] of steps.entries()) {
    const { step: text, ...expected } = recorded.answers[index]!;
    const found = await answerOf(session, step, expected);
    if (!isDeepStrictEqual(found, expected)) differences.push({ step: text, found, expected });
  }
  assert.deepEqual(differences, []);
});

test("a snapshot's revision and key count are compared even if its hash is all digits", () => {
  const stdout = Buffer.from("│ 12345678 │       23 │         28 │      20 kB │");
  assert.equal(normalizeResult({ status: 0, stdout, stderr: "" }).stdout, "│HASH │23 │28 │SIZE │");
});

async function answerOf(session: Session, step: Step, expected: CommandResult): Promise<CommandResult> {
  const deadline = performance.now() + retryTimeoutMs;
  for (;;) {
    const found = withoutDifferences(step.text, await session.type(step));
    if (!step.isEventual || isDeepStrictEqual(found, expected) || performance.now() > deadline) return found;
    await sleep(50);
  }
}
