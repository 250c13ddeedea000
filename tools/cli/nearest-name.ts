// Suggestions for mistyped names.
import { editDistance } from "../../lib/text/edit-distance.ts";

/** Returns the candidate with the smallest edit distance to `name`, or undefined if none is close. */
export function nearestName(name: string, candidates: readonly string[]): string | undefined {
  let best: string | undefined;
  let bestDistance = Math.max(2, Math.floor(name.length / 4)) + 1;
  for (const candidate of candidates) {
    const distance = editDistance(name, candidate);
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}
