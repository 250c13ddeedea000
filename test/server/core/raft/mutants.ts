// Reports which mutants the simulation alone kills, and how fast: `node test/server/core/raft/mutants.ts [seeds] [name
// filter]`.
import { mutateEach } from "../../../robustness/mutation/mutate.ts";
import { raftMutants } from "../../../robustness/mutation/raft.ts";
import { focuses } from "./simulation-profile.ts";

const seeds = Number(process.argv[2] ?? 500);
const part = process.argv[3] ?? "";

async function firstFailure(build: URL): Promise<string> {
  const { Simulation }: typeof import("./simulation.ts") = await import(
    new URL("test/server/core/raft/simulation.ts", build).href
  );
  for (let seed = 1; seed <= seeds; seed++)
    try {
      for (const focus of focuses) new Simulation(seed, { focus }).run();
    } catch (error) {
      return String(error instanceof Error ? error.message : error).split("\n")[0] ?? "";
    }
  return `survives ${seeds} seeds`;
}

const names = raftMutants.map(({ name }) => name).filter((name) => name.includes(part));
for (const [name, build] of mutateEach(names)) console.log(name.padEnd(40), (await firstFailure(build)).slice(0, 150));
