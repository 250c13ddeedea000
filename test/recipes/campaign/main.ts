// Runs the stress tests from the command line:
//   node dist/test/recipes/campaign/main.js [--mode MODE] [--target quorate|etcd] [--sections N] [--minutes M]
//     [--fault-pause MS] [--seeds N] [--parallel N]
// Without --mode, all modes run in turn. QUORATE_SEED selects the faults. --seeds runs that many short tests with
// different seeds, --parallel at a time. Exits with 0 if guarded modes lost nothing and unguarded modes lost something.
import { parseArgs } from "node:util";
import { seedFromEnvironment } from "../../support/seed.ts";
import { targets } from "../../support/server-under-test.ts";
import { type CampaignReport, runCampaign } from "./campaign.ts";
import { breakable, isExpectedToFail, type Mode, modes } from "./protocol.ts";

const { values } = parseArgs({
  options: {
    mode: { type: "string" },
    target: { type: "string", default: "quorate" },
    sections: { type: "string", default: "100000" },
    minutes: { type: "string", default: "20" },
    "fault-pause": { type: "string", default: "3000" },
    seeds: { type: "string", default: "1" },
    parallel: { type: "string", default: "1" },
  },
});
const target = targets().find(({ name }) => name === values.target);
if (target === undefined) throw new Error(`no server called ${values.target} was found`);
const chosen = values.mode === undefined ? modes : modes.filter((mode) => mode === values.mode);
if (chosen.length === 0) throw new Error(`--mode: expected one of ${modes.join(", ")}`);
const seed = seedFromEnvironment(Math.floor(Math.random() * 2 ** 31));

function describe({ outcomes, faults, shelf, ...report }: CampaignReport): string {
  const entries = Object.entries({ ...report, elapsedMs: Math.round(report.elapsedMs) });
  const counts = (of: object): string =>
    Object.entries(of)
      .map(([name, count]) => `${name} ${count}`)
      .join(", ");
  return [
    ...entries.map(([name, value]) => `${name.padEnd(14)} ${typeof value === "number" ? Math.round(value) : value}`),
    `sections       ${counts(outcomes)}`,
    `faults         ${counts(faults)}`,
    ...(shelf === undefined
      ? []
      : [`used           ${counts(shelf.uses)}`, `broken         ${counts(shelf.violations)}`]),
  ].join("\n");
}

const seeds = Number(values.seeds);
// Each worker adds an exit listener.
process.setMaxListeners(0);
let isGood = true;

/** Runs one mode for each remaining seed. */
async function runSeeds(mode: Mode, remaining: number[]): Promise<void> {
  const isUnsafe = isExpectedToFail(mode);
  for (let index = remaining.shift(); index !== undefined; index = remaining.shift()) {
    const report = await runCampaign(target!, {
      mode,
      seed: seed + index,
      sections: isUnsafe ? Math.min(2000, Number(values.sections)) : Number(values.sections),
      untilLost: isUnsafe ? "everywhere" : undefined,
      limitMs: Number(values.minutes) * 60_000,
      faultPauseMs: isUnsafe ? 450 : Number(values["fault-pause"]),
      ...(isUnsafe ? { faults: ["stop-holder"] } : {}),
      workers: seeds > 1 ? 3 : 4,
      loops: seeds > 1 ? 4 : 8,
      names: seeds > 1 ? 4 : 16,
    });
    const isSeen = report.shelf === undefined || breakable.every((recipe) => report.shelf!.violations[recipe] > 0);
    const isAsExpected = isUnsafe ? report.violations > 0 && isSeen : report.violations === 0;
    isGood &&= isAsExpected;
    const isNews = seeds === 1 || !isAsExpected;
    if (isNews) console.log(`${describe(report)}\n${isAsExpected ? "as expected" : "NOT AS EXPECTED"}\n`);
    else if ((index + 1) % 25 === 0) console.log(`${mode}: ${index + 1} of ${seeds} seeds`);
  }
}

for (const mode of chosen) {
  const remaining = Array.from({ length: seeds }, (_, index) => index);
  await Promise.all(Array.from({ length: Number(values.parallel) }, () => runSeeds(mode, remaining)));
}
process.exit(isGood ? 0 : 1);
