// Measures how long the application needs to work again. A round ends when every activity has completed an operation that
// began during the round, and every view is current and shows a change that was made during it.
import { eventsOf, type History, instanceActivities, sharedActivities, views } from "./history.ts";

export interface Round {
  /** `Infinity` if the history ends first. */
  readonly endMs: number;
  /** What completed last, or not at all. */
  readonly slowest: string;
}

function roundFrom(history: History, startMs: number): Round {
  const recent = { ...history, events: history.events.filter(({ atMs }) => atMs >= startMs) };
  const completed = eventsOf(recent, "completed").filter((event) => event.startMs >= startMs);
  const published = eventsOf(recent, "published").filter((event) => event.startMs >= startMs);
  const current = eventsOf(recent, "sample").filter(({ staleForMs }) => staleForMs === 0);
  let round: Round = { endMs: startMs, slowest: "nothing" };
  const include = (what: string, first: { readonly atMs: number } | undefined): void => {
    const endMs = first?.atMs ?? Number.POSITIVE_INFINITY;
    if (endMs > round.endMs) round = { endMs, slowest: what };
  };

  for (const activity of instanceActivities) {
    for (const instance of history.instances) {
      const first = completed.find((event) => event.activity === activity && event.source === instance);
      include(`${activity} of ${instance}`, first);
    }
  }
  for (const activity of sharedActivities) {
    const first = completed.find((event) => event.activity === activity);
    include(activity, first);
  }
  for (const view of views) {
    const version = published.find((event) => event.view === view)?.version ?? Number.POSITIVE_INFINITY;
    for (const instance of history.instances) {
      const first = current.find(
        (event) => event.view === view && event.source === instance && event.version >= version,
      );
      include(`${view} of ${instance}`, first);
    }
  }
  return round;
}

/**
 * Returns the end of the first round from `fromMs` on that is followed by a round of at most `maxRoundMs`, and what delayed
 * the longest round until then. One round alone proves little, because a proxy that rotates over the members lets two of
 * three requests succeed while one member hangs.
 * @param without An instance that is not expected to work.
 */
export function recoveryFrom(history: History, fromMs: number, maxRoundMs: number, without?: string): Round {
  const relevant = {
    instances: history.instances.filter((instance) => instance !== without),
    events: history.events.filter(({ atMs }) => atMs >= fromMs),
  };
  const lastEventMs = relevant.events.reduce((latest, { atMs }) => Math.max(latest, atMs), fromMs);
  let endMs = fromMs;
  let longest = { durationMs: Number.NEGATIVE_INFINITY, slowest: "nothing" };
  for (let isFirst = true; Number.isFinite(endMs); isFirst = false) {
    const round = roundFrom(relevant, endMs);
    if (!isFirst && round.endMs - endMs <= maxRoundMs) break;
    const durationMs = Math.min(round.endMs, lastEventMs) - endMs;
    if (durationMs > longest.durationMs) longest = { durationMs, slowest: round.slowest };
    endMs = round.endMs;
  }
  return { endMs, slowest: longest.slowest };
}
