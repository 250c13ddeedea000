// Runs the fault-pair checker, or replays one of its cases. See `usage`.
import { parseOptionsOrExit } from "../../../support/parse-options.ts";
import { explore } from "./explore.ts";
import { checkGrowth } from "./growth.ts";
import { allFaults, type FaultKind } from "./injector.ts";
import { runCase } from "./run-case.ts";
import { type ScenarioName, scenarioNames, scenarios } from "./scenarios.ts";

const allNames = [...scenarioNames, "growth"];
const usage = `usage: npm run tool -- fault-pairs [SCENARIO...] [--pairs KINDS] [--stop-at TEXT] [--case CHOICES]
  SCENARIO        ${allNames.join(", ")} (default: all)
  --pairs KINDS   the faults to combine, or "" for single faults (default: ${allFaults})
  --stop-at TEXT  end a scenario at the first violation that starts with TEXT, such as "rule 1"
  --case CHOICES  print the trace of one case, such as "1:lost 2:reset 2@5", or "" for no faults
`;
const { values, positionals } = parseOptionsOrExit(usage, {
  args: process.argv.slice(2),
  allowPositionals: true,
  options: { pairs: { type: "string" }, "stop-at": { type: "string" }, case: { type: "string" } },
});
const paired = (values.pairs?.split(",").filter((kind) => kind !== "") ?? allFaults) as FaultKind[];
if (paired.some((kind) => !allFaults.includes(kind)) || positionals.some((name) => !allNames.includes(name))) {
  process.stderr.write(usage);
  process.exit(2);
}

async function check(name: ScenarioName): Promise<readonly string[]> {
  if (values.case !== undefined) {
    const { violations } = await runCase(scenarios[name], values.case.match(/\S+/g) ?? [], { onLine: console.log });
    return [...violations.keys()];
  }
  const before = process.cpuUsage();
  const { cases, failures } = await explore(name, paired, values["stop-at"]);
  const { user, system } = process.cpuUsage(before);
  console.log(`  ${cases} cases in ${((user + system) / 1e6).toFixed(1)} s of CPU time`);
  return failures;
}

for (const name of positionals.length > 0 ? positionals : allNames) {
  console.log(name);
  const onLine = values.case === undefined ? undefined : console.log;
  const failures = await (name === "growth" ? checkGrowth(onLine) : check(name as ScenarioName));
  for (const failure of failures) console.log(`  ${failure}`);
  if (failures.length > 0) process.exitCode = 1;
}
