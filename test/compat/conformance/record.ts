// Records the responses of a real etcd: every case for the oracle, and for an older release the cases that our member
// takes from it. The table runs twice; nothing is written if the runs differ.
import { isDeepStrictEqual } from "node:util";
import { digestOf, isRecordedFrom, lineOf, type RecordedCase, recordedFile, writeRecorded } from "./recorded.ts";
import { etcdServer } from "./server-process.ts";
import { sweepProgram } from "./sweep.ts";
import { caseName, groups } from "./table.ts";

const program = etcdServer();
const line = lineOf(program.version);
const first = await sweepProgram(program, groups, () => true);
const second = await sweepProgram(program, groups, () => true);

const cases: { [name: string]: RecordedCase } = {};
const problems: string[] = [];
for (const group of groups) {
  for (const item of group.cases.filter((candidate) => isRecordedFrom(line, caseName(group, candidate)))) {
    const name = caseName(group, item);
    const [one, other] = [first.outcomes.get(name), second.outcomes.get(name)];
    if (one === undefined || other === undefined) problems.push(`${name}: not run`);
    else if ("problem" in one || "problem" in other) problems.push(`${name}: ${JSON.stringify([one, other])}`);
    else if (!isDeepStrictEqual(one, other))
      problems.push(`${name}: two runs differ\n  ${JSON.stringify(one)}\n  ${JSON.stringify(other)}`);
    else cases[name] = { digest: digestOf(item), ...one.answers };
  }
}
for (const problem of problems) console.error(problem);
if (problems.length > 0) process.exitCode = 1;
else {
  writeRecorded(line, { etcd: program.version ?? first.version, cases });
  console.log(`${Object.keys(cases).length} cases of etcd ${program.version} written to ${recordedFile(line)}`);
}
