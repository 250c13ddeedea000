// A client process of the `features` benchmark. It measures rows at both sizes, and prints their figures as JSON.
import { repositoryRoot } from "../../support/paths.ts";
import { importClient } from "../systems/packaged-client.ts";
import type { Access } from "../systems/system.ts";
import { Bench } from "./bench.ts";
import { rows } from "./groups.ts";

export interface Request {
  readonly access: Access;
  readonly rowNames: readonly string[];
  readonly warmsUp: boolean;
}

export type Response = readonly [usual: number[], large: number[]];

const { access, rowNames, warmsUp } = JSON.parse(process.argv[2]!) as Request;
const sdk = await importClient(access.kind === "quorate" ? access.directory! : repositoryRoot);

async function pass(size: 0 | 1): Promise<number[]> {
  await using bench = new Bench(access, sdk);
  await bench.start();
  const figures: number[] = [];
  for (const name of rowNames) {
    const { on, sizes } = rows.find((row) => row.name === name)!;
    // The output is shown only if the process fails.
    process.stderr.write(`${name} at ${sizes[size]}\n`);
    figures.push(await on[access.kind]!(bench, sizes[size]));
  }
  return figures;
}

// An idle client does not keep the process alive.
setInterval(() => undefined, 60_000);
if (warmsUp) await pass(0);
const response: Response = [await pass(0), await pass(1)];
process.stdout.write(JSON.stringify(response), () => process.exit());
