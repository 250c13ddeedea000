// Every Raft mutant must be killed by a rule or by one of the first simulation seeds. Those of commit offers must be
// killed by a seed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { rules } from "../../server/core/raft/rules.ts";
import type { Focus } from "../../server/core/raft/simulation-profile.ts";
import { mutateEach } from "../mutation/mutate.ts";
import { raftMutants } from "../mutation/raft.ts";

const seedsMax = 40;

/** Returns the first line of the error that `run` throws, if any. */
function failureOf(run: () => void): string | undefined {
  try {
    run();
    return undefined;
  } catch (error) {
    return String(error instanceof Error ? error.message : error).split("\n")[0];
  }
}

function findByRules(tried: typeof rules): string | undefined {
  for (const { title, run } of tried) {
    const failure = failureOf(run);
    if (failure !== undefined) return `${title}: ${failure}`;
  }
  return undefined;
}

async function findBySeeds(build: URL, focus: Focus): Promise<string | undefined> {
  const { Simulation }: typeof import("../../server/core/raft/simulation.ts") = await import(
    new URL("test/server/core/raft/simulation.ts", build).href
  );
  for (let seed = 1; seed <= seedsMax; seed++) {
    const failure = failureOf(() => new Simulation(seed, { focus }).run());
    if (failure !== undefined) return failure;
  }
  return undefined;
}

const builds = mutateEach(raftMutants.map(({ name }) => name));

for (const { name, description } of raftMutants) {
  test(`mutant ${name} is killed`, async (t) => {
    const build = builds.get(name) as URL;
    const broken: typeof import("../../server/core/raft/rules.ts") = await import(
      new URL("test/server/core/raft/rules.ts", build).href
    );
    const found =
      name.includes("offer-") || name.endsWith("-offers")
        ? await findBySeeds(build, "offers")
        : (findByRules(broken.rules) ?? (await findBySeeds(build, "all")));
    assert(found !== undefined, `${description} It survives ${seedsMax} seeds.`);
    t.diagnostic(found);
  });
}

test("the rules hold without a mutant", () => {
  assert.equal(findByRules(rules), undefined);
});
