// Tells operators that an instance does not follow its configuration. It keeps serving, so without this key the first
// sign would be a failed deploy.

import { isDeepStrictEqual } from "node:util";
import { randomUuid } from "../../lib/random.ts";
import type { Client } from "../../sdk/index.ts";
import { warn } from "../../sdk/internal/warn.ts";
import type { Config } from "../config/config.ts";
import type { ConfigProblem } from "../config/config-problem.ts";
import { boundedProblem, configReportPrefix } from "../registry/records/config-report.ts";
import { StatusKey } from "../registry/registration/status-key.ts";
import { sessionsOf } from "../session/session-source.ts";

/** Keeps the key up to date in the background, until `config` is closed. A failed write only causes a warning. */
export function reportConfigProblems<T>(client: Client, service: string, config: Config<T>): void {
  const key = new StatusKey<ConfigProblem>({
    sessions: sessionsOf(client, undefined),
    key: configReportPrefix(client, service) + randomUuid(client.random),
    warn: (message, cause) => warn(client, "QuorateServiceWarning", message, cause),
  });
  let reported: ConfigProblem | undefined;
  const update = (): void => {
    const problem = config.problem && boundedProblem(config.problem);
    if (isDeepStrictEqual(problem, reported)) return;
    reported = problem;
    if (problem === undefined) key.hide();
    else void key.show(problem);
  };
  config.onSettled(update);
  config.once("close", () => void key.close());
  update();
}
