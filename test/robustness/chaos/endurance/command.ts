// `npm run chaos -- endurance` runs the matrix's application on a secure cluster under routine operations. Linux only.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { markdownTable } from "../../../support/markdown-table.ts";
import { parseOptionsOrExit } from "../../../support/parse-options.ts";
import { sleep } from "../../../support/wait.ts";
import { check, seconds } from "../topology/checker.ts";
import { eventsOf, nowMs } from "../topology/history.ts";
import { documentedLimits } from "../topology/matrix.ts";
import { checkCalls, checkLog, checkUsage, levelsOf } from "./checker.ts";
import { EnduranceDeployment } from "./deployment.ts";

const usage = `usage: npm run chaos -- endurance [OPTION...]
  --minutes N     the duration (default: 90); usage needs about 60 minutes to level off
  --output DIR    writes the history, the usage samples and the members' logs to DIR
`;

const stepMs = 30_000;
const samplesPerStep = 3;
const maxProblemsShown = 40;

type Step = readonly [title: string, run: () => Promise<void>];

/** One cycle of five minutes. m1 and app1 are never restarted, so that a leak accumulates in them. */
function stepsOf(deployment: EnduranceDeployment, cycle: number): Step[] {
  const [leader, follower] = cycle % 2 === 0 ? [1, 2] : [2, 1];
  const [leaderSignal, followerSignal] =
    cycle % 3 === 0 ? (["SIGTERM", "SIGKILL"] as const) : (["SIGKILL", "SIGTERM"] as const);
  return [
    ["shorten the certificates", () => deployment.shortenCertificates()],
    ["deploy app2", () => deployment.deploy(1)],
    ["move the leader", () => deployment.moveLeader(leader)],
    [`${leaderSignal} to the leader`, () => deployment.restartMember(leader, leaderSignal)],
    ["move the leader to m1", () => deployment.moveLeader(0)],
    ["deploy app3", () => deployment.deploy(2)],
    ["verify and delete old writes", () => deployment.sweep()],
    ["deploy app2", () => deployment.deploy(1)],
    [`${followerSignal} to a follower`, () => deployment.restartMember(follower, followerSignal)],
    ["deploy app3", () => deployment.deploy(2)],
  ];
}

async function operate(deployment: EnduranceDeployment, durationMs: number): Promise<void> {
  const startMs = nowMs();
  for (let cycle = 0; ; cycle++) {
    for (const [title, run] of stepsOf(deployment, cycle)) {
      const stepStartMs = nowMs();
      if (stepStartMs - startMs >= durationMs) return;
      process.stderr.write(`${((stepStartMs - startMs) / 60_000).toFixed(1).padStart(5)} min  ${title}\n`);
      await run();
      const remainingMs = Math.max(stepStartMs + stepMs - nowMs(), documentedLimits.maxRecoveryMs);
      for (let sample = 0; sample < samplesPerStep; sample++) {
        await sleep(remainingMs / samplesPerStep);
        deployment.sampleUsage();
      }
    }
  }
}

function evaluate({ recorder, usage, logLines }: EnduranceDeployment): { tables: string[]; problems: string[] } {
  const log = checkLog(logLines, new Date());
  const verdict = check(recorder, documentedLimits);
  const calls = checkCalls(recorder, documentedLimits);
  const faults = eventsOf(recorder, "fault");
  const callRows = [...calls.byFault].map(([name, { completed, failed, slowestMs }]) => {
    const count = faults.filter(({ fault }) => fault === name).length;
    return [name, count, completed, failed, seconds(slowestMs), seconds(verdict.recoveryMs.get(name) ?? 0)];
  });
  const usageRows = usage.map((series) => [
    series.subject,
    series.kind,
    ...levelsOf(series).map((level) => level.toFixed(1)),
  ]);
  const violations = verdict.violations.map(
    ({ kind, fault = "no fault", detail, count }) => `${fault}: ${kind} (${count}): ${detail}`,
  );
  return {
    tables: [
      markdownTable(
        ["Fault", "Count", "Completed calls", "Failed calls", "Slowest call", "Slowest recovery"],
        callRows,
      ),
      markdownTable(["Process", "Resource", "First third", "Second third", "Last third"], usageRows),
      markdownTable(["Log message", "Count"], [...log.counts]),
    ],
    problems: [...violations, ...checkUsage(usage), ...log.problems, ...calls.problems],
  };
}

function save({ recorder, usage, logLines }: EnduranceDeployment, directory: string): void {
  writeFileSync(
    join(directory, "history.jsonl"),
    recorder.events.map((event) => `${JSON.stringify(event)}\n`).join(""),
  );
  writeFileSync(join(directory, "usage.json"), JSON.stringify(usage));
  writeFileSync(join(directory, "members.log"), logLines.join("\n"));
}

/** Returns the exit status: 0 if all checks pass. */
export async function runEnduranceCommand(args: string[]): Promise<number> {
  const { values } = parseOptionsOrExit(usage, {
    args,
    options: { minutes: { type: "string", default: "90" }, output: { type: "string" } },
  });
  const durationMs = Number(values.minutes) * 60_000;
  if (!Number.isFinite(durationMs) || durationMs <= 0) {
    process.stderr.write(`failed to start the endurance run: --minutes must be a positive number\n${usage}`);
    return 2;
  }
  if (values.output !== undefined) mkdirSync(values.output, { recursive: true });

  const deployment = new EnduranceDeployment();
  try {
    await deployment.start();
    await operate(deployment, durationMs);
    await deployment.finish();
  } finally {
    await deployment[Symbol.asyncDispose]();
    if (values.output !== undefined) save(deployment, values.output);
  }

  const { tables, problems } = evaluate(deployment);
  const summary =
    problems.length === 0
      ? ["all checks passed"]
      : [`${problems.length} problems:`, ...problems.slice(0, maxProblemsShown)];
  // The caller exits at once, which would cut off output that is still waiting for a pipe.
  await new Promise((resolve) => process.stdout.write(`${tables.join("\n\n")}\n\n${summary.join("\n")}\n`, resolve));
  return problems.length === 0 ? 0 : 1;
}
