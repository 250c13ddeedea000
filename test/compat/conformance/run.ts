// Runs the cases and prints pass or fail for each. Usage: node test/compat/conformance/run.ts --endpoint HOST:PORT
// [--only WORD] [--as member|etcd]. Use --program member|etcd instead of --endpoint to start the servers. WORD is part
// of a case name.
import { parseArgs } from "node:util";
import { type Party, problemsOf } from "./compare.ts";
import { lineOf, oracle, readRecorded } from "./recorded.ts";
import { etcdServer, quorateServer } from "./server-process.ts";
import { type Sweep, sweepEndpoint, sweepProgram } from "./sweep.ts";
import { caseName, groups } from "./table.ts";

const { values: options } = parseArgs({
  options: {
    endpoint: { type: "string" },
    program: { type: "string" },
    only: { type: "string", default: "" },
    as: { type: "string" },
  },
});

const cases = new Map(groups.flatMap((group) => group.cases.map((item) => [caseName(group, item), item] as const)));
const wanted = (name: string): boolean => name.toLowerCase().includes(options.only.toLowerCase());

async function sweep(): Promise<Sweep & { readonly leftOut?: readonly string[] }> {
  if (options.endpoint !== undefined) return sweepEndpoint(options.endpoint, groups, wanted);
  const program = options.program === "etcd" ? etcdServer() : quorateServer();
  return sweepProgram(program, groups, wanted);
}

const started = Date.now();
const { version, outcomes, leftOut } = await sweep();
const party: Party = (options.as ?? options.program) === "etcd" ? lineOf(version) : "member";
const recorded = readRecorded(party === "member" ? oracle : party);
let failed = 0;
for (const [name, outcome] of outcomes) {
  const item = cases.get(name);
  let problems: readonly string[] = [];
  if ("problem" in outcome) problems = [`${name} could not be run: ${outcome.problem}`];
  else if (item !== undefined) problems = problemsOf(name, item, outcome.answers, party);
  console.log(`${problems.length === 0 ? "pass" : "FAIL"}  ${name}`);
  for (const problem of problems) console.log(`      ${problem.replaceAll("\n", "\n      ")}`);
  if (problems.length > 0) failed += 1;
}
for (const reason of leftOut ?? []) console.log(`left out  ${reason}`);
console.log(
  `${outcomes.size - failed} passed, ${failed} failed, in ${((Date.now() - started) / 1000).toFixed(1)} s; ` +
    `server version ${version}, recorded from etcd ${recorded.etcd}`,
);
process.exitCode = failed === 0 ? 0 : 1;
