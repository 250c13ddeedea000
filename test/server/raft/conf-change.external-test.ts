// Runs the configuration change test vectors of etcd-io/raft.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  type ConfChangeRejection,
  type ConfChangeStep,
  changeSimply,
  enterJoint,
  leaveJoint,
} from "../../../server/raft/conf-change.ts";
import type { Progress } from "../../../server/raft/progress.ts";
import { Tracker } from "../../../server/raft/tracker.ts";
import type { ConfState } from "../../../server/raft/types.ts";
import { hasFlag, runDataDriven, type TestCommand } from "../../support/datadriven.ts";
import { externalPath } from "../../support/external-data.ts";

const refusalTexts: Readonly<Record<ConfChangeRejection, string>> = {
  "already-joint": "config is already joint",
  joint: "can't apply simple config change in joint config",
  "not-joint": "can't leave a non-joint config",
  "no-voters": "can't make a zero-voter config joint",
  "removed-all-voters": "removed all voters",
  "several-voters-changed": "more than one voter changed without entering joint config",
};

const stepKinds: Readonly<Record<string, ConfChangeStep["kind"]>> = {
  v: "add-voter",
  l: "add-learner",
  r: "remove",
  u: "update",
};

const parseSteps = (text: string): ConfChangeStep[] =>
  text
    .split(/\s+/)
    .filter((word) => word !== "")
    .map((word) => ({ kind: stepKinds[word[0] as string] as ConfChangeStep["kind"], id: BigInt(word.slice(1)) }));

function drawConfState(confState: ConfState): string {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = confState;
  const parts = [`voters=(${voters.join(" ")})${votersOutgoing.length > 0 ? `&&(${votersOutgoing.join(" ")})` : ""}`];
  if (learners.length > 0) parts.push(`learners=(${learners.join(" ")})`);
  if (learnersNext.length > 0) parts.push(`learners_next=(${learnersNext.join(" ")})`);
  if (autoLeave) parts.push("autoleave");
  return parts.join(" ");
}

const stateNames: Readonly<Record<Progress["state"], string>> = {
  probe: "StateProbe",
  replicate: "StateReplicate",
  snapshot: "StateSnapshot",
};

const drawProgress = (progress: Progress, confState: ConfState): string =>
  `${progress.id}: ${stateNames[progress.state]} match=${progress.match} next=${progress.next}` +
  (confState.learners.includes(progress.id) ? " learner" : "");

/** Runs one test file. Each command adds one log entry, which determines where new members are probed. */
function createConfChangeRunner(): (command: TestCommand) => string {
  const tracker = new Tracker({ maxInflightMessages: 10, maxInflightBytes: 1000 });
  let lastIndex = 0;
  return (command) => {
    const steps = parseSteps(command.input);
    const next = Math.max(lastIndex++, 1);
    const results = {
      simple: () => changeSimply(tracker.confState, steps),
      "enter-joint": () => enterJoint(tracker.confState, hasFlag(command, "autoleave"), steps),
      "leave-joint": () => leaveJoint(tracker.confState),
    };
    const result = results[command.name as keyof typeof results]();
    if (result.kind === "rejected") return refusalTexts[result.reason];
    tracker.reconfigure(result.confState, next, 0);
    return [
      drawConfState(tracker.confState),
      ...tracker.members.map((progress) => drawProgress(progress, tracker.confState)),
    ].join("\n");
  };
}

test("membership change vectors", () => {
  const folder = externalPath("spec/raft-vectors/confchange");
  const files = readdirSync(folder);
  assert(files.length > 0, folder);
  for (const file of files) runDataDriven(join(folder, file), createConfChangeRunner(), false);
});
