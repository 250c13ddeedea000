// Keeps the values of a source whose keys were deleted. That is usually an accident, and the defaults are rarely fit for
// production. Rejecting the state instead would also block the updates of the other sources.
import type { ConfigSourceState } from "./config-sources.ts";
import { findPaths, isTree, pathId } from "./config-tree.ts";
import type { Slot } from "./config-validator.ts";

/** Returns the state that stands for `state`, and remembers in `slot` what a deletion has kept. */
export function keepIfDeleted(slot: Slot, state: ConfigSourceState): ConfigSourceState {
  const { absence, revision, fallback } = state;
  const last = slot.inEffect ?? savedInSameCluster(slot);
  const hasValues = last !== undefined && Object.keys(last.tree).length > 0;
  const predatesFeed = last === slot.saved || last === slot.survivor;
  const isDeleted = absence === "deleted" && hasValues && !(predatesFeed && isSingleKey(slot, last));
  // Other values in the `lastGood` file may be those of a first release that has since been rolled back.
  const wasKeptBeforeRestart = slot.kept === undefined && last?.isKept === true;
  if (isDeleted || (state.wasDeleted && hasValues) || wasKeptBeforeRestart) {
    const { fallback: _fallback, startupCandidates: _candidates, ...kept } = last;
    const effect = "keeping its last values until it has new ones, or the process restarts without a lastGood file";
    const remedy = "The next write replaces all of them, so restore them in one write or transaction";
    slot.kept = {
      ...kept,
      isKept: true,
      warning: `the keys of ${slot.source.name} were deleted; ${effect}. ${remedy}`,
    };
  }
  if (slot.kept === undefined) return state;
  if (isDeleted) return { ...slot.kept, revision };
  // The instance reports the version that publishers expect of it, or they would wait for it.
  if (absence === "unreleased") return { ...slot.kept, revision, release: state.release! };
  return fallback === undefined ? state : { ...state, fallback: keepIfDeleted(slot, fallback) };
}

/** Deleting the only key under a prefix removes a setting. A feed cannot tell if that happened before it started. */
function isSingleKey({ source }: Slot, { tree, texts = {} }: ConfigSourceState): boolean {
  if (source.kind !== "live" || typeof source.location?.range !== "object") return false;
  // An object that has a text is the value of one key.
  return findPaths(tree, (value, path) => !isTree(value) || pathId(path) in texts).length === 1;
}

/** Another cluster has never had the keys, so their absence is no deletion. */
const savedInSameCluster = ({ source, applied, saved }: Slot): ConfigSourceState | undefined =>
  source.kind === "live" && source.clusterId() === applied?.clusterId ? saved : undefined;
