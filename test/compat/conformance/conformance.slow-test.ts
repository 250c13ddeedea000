// Runs all cases against Quorate and, if installed, etcd. Both must match the recording; Quorate may differ as listed
// in allowed-differences.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterIdOf, memberIdOf } from "../../../server/core/state/cluster/member-id.ts";
import { requires } from "../../support/requirements.ts";
import { allowedDifferences } from "./allowed-differences.ts";
import { type Party, problemsOf } from "./compare.ts";
import { etcdErrors } from "./etcd-errors.ts";
import { digestOf, isRecordedFrom, lineOf, lines, oracle, readRecorded, recordedCase } from "./recorded.ts";
import { etcdServer, type Program, quorateServer } from "./server-process.ts";
import { sweepProgram } from "./sweep.ts";
import { caseName, groups } from "./table.ts";

const recorded = readRecorded(oracle);
const cases = groups.flatMap((group) => group.cases.map((item) => ({ name: caseName(group, item), item })));
const requestCount = cases
  .flatMap(({ item }) => [...(item.setup ?? []), ...item.steps])
  .filter(({ kind }) => kind === "call" || kind === "send" || kind === "until-error").length;

test("etcd's responses are recorded for every conformance case, and include every listed error", (t) => {
  const names = cases.map(({ name }) => name);
  assert.equal(new Set(names).size, names.length, "two cases have one name");
  const recordedNames = new Set(lines.flatMap((line) => Object.keys(readRecorded(line).cases)));
  assert.deepEqual([...recordedNames].sort(), [...names].sort(), "run record.ts");
  assert(cases.length >= 900, `${cases.length} cases`);

  for (const { name, item } of cases) {
    for (const line of lines.filter((candidate) => isRecordedFrom(candidate, name))) {
      const said = recordedCase(line, name);
      assert.equal(
        said?.digest,
        digestOf(item),
        `${name} is not recorded from etcd ${line} in this form: run record.ts`,
      );
    }
  }
  const known = new Set([...names, ...groups.map((group) => `${group.name}: *`)]);
  assert.deepEqual(
    [...timedCases].filter((name) => !names.includes(name)),
    [],
    "timed cases that are not there",
  );
  const strange = allowedDifferences.flatMap((difference) => difference.cases).filter((name) => !known.has(name));
  assert.deepEqual(strange, [], "allowed differences of cases that are not there");
  const errors = JSON.stringify(lines.map(readRecorded));
  assert.deepEqual(
    etcdErrors.filter((text) => !errors.includes(text)),
    [],
    "error texts that no case brings out",
  );
  t.diagnostic(`${cases.length} cases, ${requestCount} requests, recorded from etcd ${recorded.etcd}`);
});

test("member and cluster IDs are derived as in etcd", () => {
  // The IDs of an etcd started with default flags.
  const member = memberIdOf(["http://localhost:2380"], "etcd-cluster");
  assert.equal(member.toString(16), "8e9e05c52164694d");
  assert.equal(clusterIdOf([member]).toString(16), "cdf818194e3a8c32");
});

/**
 * Cases that depend on a lease expiry or server timer between two requests. A machine stall changes their results on
 * either server, so they are retried a few times.
 */
const timedCases: ReadonlySet<string> = new Set([
  "lease-keep-alive: keep-alive renews",
  "lease-expiry: an expired lease takes its keys in one revision",
  "lease-expiry: an expired lease without keys is no revision",
  "lease-expiry: two leases that expire, one after the other",
  "restart: a lease that runs out afterwards",
  "quick-progress: an idle watcher hears of progress",
  "accounts-keys: a watch whose right is taken back",
]);
const triesMax = 4;

async function judge(program: Program, party: Party): Promise<{ readonly version: string; readonly passed: number }> {
  const { version, outcomes } = await sweepProgram(program, groups, () => true);
  const problems: string[] = [];
  let failed = 0;
  for (const { name, item } of cases) {
    if (party !== "member" && !isRecordedFrom(party, name)) continue;
    const problemsIn = (found: typeof outcomes): readonly string[] => {
      const outcome = found.get(name) ?? { problem: "not run" };
      if ("problem" in outcome) return [`${name} could not be run: ${outcome.problem}`];
      return problemsOf(name, item, outcome.answers, party);
    };
    let found = problemsIn(outcomes);
    // etcd is occasionally nondeterministic, so it only has to match the recording on some attempt.
    const isToldAgain = party !== "member" || timedCases.has(name);
    for (let tries = 1; found.length > 0 && isToldAgain && tries < triesMax; tries++) {
      found = problemsIn((await sweepProgram(program, groups, (wanted) => wanted === name)).outcomes);
    }
    if (found.length > 0) failed += 1;
    problems.push(...found);
  }
  assert(failed === 0, `${failed} of ${cases.length} cases differ\n\n${problems.join("\n")}`);
  return { version, passed: outcomes.size };
}

test("Quorate matches the recorded responses", async (t) => {
  const { version, passed } = await judge(quorateServer(), "member");
  t.diagnostic(`${passed} cases pass on our member, which says it is ${version}`);
});

test("etcd matches the recorded responses", requires("etcd"), async (t) => {
  const etcd = etcdServer();
  const { version, passed } = await judge(etcd, lineOf(etcd.version));
  t.diagnostic(`${passed} cases pass on etcd ${version}`);
});
