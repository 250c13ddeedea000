// Decides whether an import may write the records of recipes. It creates a record only if the recipe's stored records are
// all in the file, with the same values. So it fills an empty place or resumes, and never mixes two states of a recipe.

import { batchesOf } from "../../../lib/collections/batches.ts";
import {
  confirmRecipe,
  countRecords,
  describeRecipe,
  type RecipeRef,
  type RecordMatch,
  recipeTable,
} from "../../../recipes/for-tools.ts";
import type { CallOptions, Client } from "../../../sdk/index.ts";
import type { Obstacle, RecordTally, RecordVerdict } from "../shared/transfer.ts";

export type Tally = RecordTally & RecipeRef;

/** An import was about to write a record that {@link judgeRecords} would have refused. */
export class RecordRefusedError extends Error {
  override readonly name = "RecordRefusedError";
}

const maxConcurrentChecks = 32;
const maxNameLength = 200;

/** Returns the tally of one record, or `undefined` if it has no bearing on the verdict. */
export function tallyOf(match: RecordMatch, isStored: boolean, obstacle: Obstacle | undefined): Tally | undefined {
  const { recipe, name, storedName, part, isSelfContained } = match;
  if (isSelfContained && obstacle === undefined) return undefined;
  const [same, created] = obstacle !== undefined ? [0, 0] : isStored ? [1, 0] : [0, 1];
  return { recipe, name, storedNames: [storedName], parts: [part], same, created, obstacle };
}

const causes: { readonly [Cause in Obstacle["cause"]]: string } = {
  different: "has another value in the cluster",
  name: "is valid only under the name and the namespace that it was exported from",
  revision: "holds a revision of the cluster that it was exported from, so the reader could skip messages",
  lease: "would never expire",
};

function refusal({ recipe, name }: RecipeRef, cause: string): string {
  const subject = describeRecipe({ recipe, name: name.slice(0, maxNameLength) });
  return `it has records of ${subject}, and ${cause}. ${recipeTable[recipe].remedy}`;
}

export const describeObstacle = (recipe: RecipeRef, { cause, key }: Obstacle): string =>
  refusal(recipe, `${key.slice(0, maxNameLength)} ${causes[cause]}`);

/** @param tallies Each sums up the whole file. With `isPlainOnly`, no record is written, so none is refused. */
export async function judgeRecords(
  client: Client,
  tallies: readonly Tally[],
  { isPlainOnly, call }: { readonly isPlainOnly: boolean; readonly call: CallOptions },
): Promise<RecordVerdict> {
  const recipes: RecipeRef[] = [];
  const refusals: string[] = [];
  const judge = async (tally: Tally) =>
    (await confirmRecipe(client, tally, tally.parts, call))
      ? { tally, problem: isPlainOnly ? undefined : await findProblem(client, tally, call) }
      : undefined;
  for await (const batch of batchesOf(tallies, { maxItems: maxConcurrentChecks, maxBytes: 0 }, () => 0)) {
    for (const found of await Promise.all(batch.map(judge))) {
      if (found === undefined) continue;
      const { recipe, name } = found.tally;
      if (recipeTable[recipe].proofKeysOf !== undefined) recipes.push({ recipe, name });
      if (found.problem !== undefined) refusals.push(found.problem);
    }
  }
  return { recipes, refusals };
}

async function findProblem(client: Client, tally: Tally, call: CallOptions): Promise<string | undefined> {
  const { same, created, obstacle } = tally;
  if (obstacle !== undefined) return describeObstacle(tally, obstacle);
  if (created === 0) return undefined;
  const stored = await countRecords(client, tally, same + 1, call);
  return stored > same ? refusal(tally, "the cluster has others that the file lacks") : undefined;
}
