// Loses the joins of many acquisitions. What guards against their late arrival must not grow with their number, and must
// still remove every key when they all arrive.
import { Call, lockPrefix } from "./call.ts";
import { wouldWrite } from "./requests.ts";
import { runCase } from "./run-case.ts";
import { kinds, type Scenario } from "./scenarios.ts";

/** The guard may grow during this many attempts, but not during as many further ones. */
const attempts = 24;
/** Renewals and liveness checks start and stop timers at any time. */
const tolerance = 4;

const loseJoins =
  (kind: keyof typeof kinds, names: number): Scenario =>
  async (context) => {
    const { stage, injector, subject } = context;
    const [create, share] = kinds[kind];
    const peaks = [0, 0];
    for (let attempt = 0; attempt < 2 * attempts; attempt++) {
      let writes = 0;
      injector.shouldLose = (request) =>
        request.path.includes(".KV/") && wouldWrite(request, stage.truth) && ++writes === 1;
      const lock = create(subject.client, `${lockPrefix}${attempt % names}`);
      await new Call(context, subject, { timeoutMs: 100, share }).use((options) => lock.acquire(options));
      await stage.sleep(100);
      const size = stage.watchers + stage.truth.live().length + subject.timers.size + subject.sessionListeners;
      const half = Math.floor(attempt / attempts);
      peaks[half] = Math.max(peaks[half]!, size);
    }
    injector.shouldLose = undefined;
    const details = `${peaks.join(", then ")} watchers, keys, timers and listeners`;
    stage.check(peaks[1]! <= peaks[0]! + tolerance, "rule 4: the guard grows with the attempts", details);
    await injector.deliverAll();
    stage.check(injector.arrivals >= attempts, "too few joins are lost", `${injector.arrivals}`);
  };

/** Returns the violations for each kind of lock, with one name and with a new name for each attempt. */
export async function checkGrowth(onLine?: (line: string) => void): Promise<string[]> {
  const failures: string[] = [];
  for (const kind of Object.keys(kinds) as (keyof typeof kinds)[]) {
    for (const names of [1, 2 * attempts]) {
      const { violations } = await runCase(loseJoins(kind, names), [], { onLine, maxGuard: attempts });
      for (const [invariant, details] of violations)
        failures.push(`${invariant} (${kind}, ${names} names): ${details}`);
    }
  }
  return failures;
}
