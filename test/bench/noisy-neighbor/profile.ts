// Profiles the main thread during a large request.
import { repositoryRoot } from "../../support/paths.ts";
import { formatShort, formatTable } from "../lib/text-table.ts";
import { type SelfTime, selfTimes } from "../profile/cpu-profile.ts";
import { longestTurns, type Turn } from "../profile/longest-turns.ts";
import { recordProfile } from "../profile/record.ts";
import type { NeighbourRow } from "./large-requests.ts";
import { type MeasureRowOptions, measureRow } from "./measure-row.ts";

const functionsShown = 30;
const turnsShown = 5;
const functionsOfTurnShown = 16;

/** Runs the row once against our member and returns the report. */
export async function profileNeighbours(row: NeighbourRow, options: MeasureRowOptions): Promise<string> {
  const { measured, profile, file } = await recordProfile(
    `neighbours-${row.name}`,
    options.dataRoot,
    (contender, hooks) => measureRow(contender, row, options, hooks),
  );
  const busy = selfTimes(profile, repositoryRoot).filter(({ name }) => name !== "(idle)");
  return [
    `${row.description}: p99 ${formatShort(measured.p99Ms)} ms, request ${formatShort(measured.requestMs)} ms, ` +
      `loop delay ${formatShort(measured.loopDelayMaxMs)} ms, with the profiler on`,
    ...longestTurns(profile, repositoryRoot, turnsShown * 2)
      .filter((turn) => !isProfilers(turn))
      .slice(0, turnsShown)
      .map(formatTurn),
    `Main thread, self time by function\n\n${formatTimes(busy, functionsShown)}`,
    `Full profile: ${file}`,
  ].join("\n\n");
}

/** Identifies the turn that starts the profiler, which is slow itself. */
const isProfilers = ({ inclusive }: Turn): boolean =>
  inclusive.some(({ place }) => place.includes("bench/profile/preload"));

const formatTurn = ({ start, micros, inclusive }: Turn): string =>
  `Event loop turn of ${formatShort(micros / 1000)} ms from ${start}, inclusive time\n\n` +
  formatTimes(inclusive, functionsOfTurnShown);

function formatTimes(times: readonly SelfTime[], shown: number): string {
  return formatTable(
    [{ title: "ms" }, { title: "what", align: "left" }, { title: "where", align: "left" }],
    times.slice(0, shown).map(({ name, place, micros }) => [formatShort(micros / 1000), name, place]),
  );
}
