// The schedules and singletons of one client. Those of one name stand by for each other, so they must be the same job.

import { type Client, InvalidArgumentError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";

export interface LocalJob {
  /** As in `ScheduleRecord.pattern`; `undefined` for a singleton. */
  readonly pattern: string | undefined;
  isClosing(): boolean;
}

const describe = ({ pattern }: LocalJob): string =>
  pattern === undefined ? "a singleton" : `the schedule "${pattern}"`;

/**
 * Adds a job to those of its client, until the returned function is called.
 *
 * @throws {InvalidArgumentError} The client runs another job under this name, so that one of them would never run.
 */
export function addLocalJob(client: Client, name: string, job: LocalJob): () => void {
  const byName = sharedState(client, "local-jobs", () => new Map<string, Set<LocalJob>>());
  const jobs = byName.get(name) ?? new Set();
  const rival = jobs.values().find((other) => other.pattern !== job.pattern && !other.isClosing());
  if (rival !== undefined) {
    throw new InvalidArgumentError(
      `failed to start job ${name} as ${describe(job)}: this client already runs it as ${describe(rival)}, and only ` +
        "one of them would run. Give each its own name, or close the first",
    );
  }
  byName.set(name, jobs.add(job));
  return () => {
    jobs.delete(job);
    if (jobs.size === 0) byName.delete(name);
  };
}
