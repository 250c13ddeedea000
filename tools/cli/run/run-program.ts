// The life of `run`: it serves the API, loads the configuration, starts the program, registers it, and ends them in reverse.
import { optimizeEarly } from "../../../lib/process/system-optimizer.ts";
import { type Config, type ConfigSource, killAfterMsOf } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import { LocalApi, type LockHolder, SettingsFeed } from "../../local-api/index.ts";
import { CommandError, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted } from "../client/until-signal.ts";
import { readKeys, toCommandError } from "../config/arguments.ts";
import { afterStart, readSource, subscribe } from "../config/subscribe.ts";
import { programEnvironment } from "../process/environment.ts";
import { SignalForwarder } from "../process/signals.ts";
import { Supervisor } from "../process/supervisor.ts";
import { readCheck } from "../service/checks.ts";
import { drainsFirst, keepRegistered, readTtlMs, type Supervised } from "../service/registration.ts";
import { withApi } from "./api-environment.ts";
import type { RunPlan } from "./arguments.ts";

export async function runProgram(context: CommandContext, plan: RunPlan): Promise<void> {
  const { flags } = context;
  const ttlMs = readTtlMs(context);
  const supervisor = createSupervisor(context, plan, ttlMs);
  const createSource = readConfigSource(context, supervisor);
  const environment = programEnvironment(context);
  // The API and the registration outlast an outage of the cluster, also at the start.
  const client = await context.connect(await context.endpoints(), {
    lazy: true,
    followMembership: true,
    session: { ttl: `${ttlMs}ms` },
  });
  const feed = createSource && new SettingsFeed(client.clock, flags.durationMs("start-period"));
  const program = supervisor ?? programElsewhere();
  /** Why this command has stopped the program. */
  let failure: unknown;
  const stop = (error: unknown, timeoutMs?: number): Promise<number> => {
    if (!program.exiting.aborted) failure ??= error;
    program.stop(timeoutMs);
    return program.ended;
  };
  const holder: LockHolder = {
    stop: (timeoutMs, reason) => stop(new CommandError(`stopped the program, because ${reason}`), timeoutMs),
  };
  let status: number;
  let hasCrashed: boolean;
  {
    await using api = await listen(context, plan, { client, holder: supervisor && holder, settings: feed });
    optimizeEarly(client.clock);
    // It is disposed of before the API, so that a further signal ends a sidecar's wait for its locks.
    using signals = new SignalForwarder();
    const over = AbortSignal.any([signals.stop, program.exiting]);
    const subscription = feed && (await follow(context, createSource(client), feed, over));
    // The first version is rejected only once the program runs.
    const loading = subscription?.loading.catch((error: unknown) => void (over.aborted || stop(toCommandError(error))));
    // The instance leaves the rollout at once, so that its shutdown is not held against a release.
    const leaving = aborted(signals.stop).then(() => leave(loading, feed));
    await supervisor?.apply(withApi(environment, api.url, plan.token));
    if (supervisor === undefined) context.warn(`serving the local API at ${api.url}`);
    else signals.forwardOthersTo(supervisor);
    if (plan.registration !== undefined)
      await keepRegistered(context, { client, options: plan.registration, program, signals });
    else await aborted(over).then(() => signals.forwardAllTo(program));
    status = await program.ended;
    hasCrashed = status !== 0 && !signals.stop.aborted;
    if (hasCrashed) feed?.settle(`the program exited with status ${status}`);
    else await (signals.stop.aborted ? leaving : leave(loading, feed));
  }
  // After a crash, the report is left to expire: a canary that disappears fails the rollout, and one that leaves does not.
  if (!(hasCrashed && feed !== undefined)) await client.close().catch((error: Error) => context.warn(error.message));
  if (failure !== undefined) throw failure;
  if (status !== 0) throw new SilentExit(status);
}

function createSupervisor(
  context: CommandContext,
  { command, registration }: RunPlan,
  ttlMs: number,
): Supervisor | undefined {
  if (command.length === 0) return undefined;
  return new Supervisor({
    command,
    startPeriodMs: context.flags.durationMs("start-period"),
    stopTimeoutMs: context.flags.durationMs("stop-timeout"),
    // The program may hold a lock when this process is killed.
    orphanTimeoutMs: killAfterMsOf(ttlMs),
    sharesTerminal: registration === undefined || !drainsFirst(context),
    warn: (text) => context.warn(text),
  });
}

/** Stands for the program of a sidecar, which counts as ended as soon as the sidecar is to stop. */
function programElsewhere(): Supervised {
  const exiting = new AbortController();
  const stop = (): void => exiting.abort();
  return { exiting: exiting.signal, ended: aborted(exiting.signal).then(() => 0), forward: stop, stop };
}

function readConfigSource(
  context: CommandContext,
  supervisor: Supervisor | undefined,
): ((client: Client) => ConfigSource) | undefined {
  if (!context.flags.isSet("config")) return undefined;
  const given = readCheck(context);
  const check = given && supervisor ? afterStart(given, supervisor) : given;
  return readSource(context, context.flags.string("config"), { check, encryptionKeys: readKeys(context) });
}

async function listen(
  context: CommandContext,
  { address, token }: RunPlan,
  parts: Pick<Parameters<typeof LocalApi.listen>[0], "client" | "holder" | "settings">,
): Promise<LocalApi> {
  try {
    return await LocalApi.listen({ ...parts, address, token, warn: (text) => context.warn(text) });
  } catch (error) {
    throw new CommandError(
      `failed to serve the local API: ${(error as Error).message}; set --listen to another address`,
    );
  }
}

/** Resolves once `feed` has its first version. `loading` resolves when the program has accepted that, or an earlier release. */
async function follow(
  context: CommandContext,
  source: ConfigSource,
  feed: SettingsFeed,
  signal: AbortSignal,
): Promise<{ readonly loading: Promise<Config<unknown>> }> {
  const offered = Promise.withResolvers<void>();
  const loading = subscribe(context, {
    source,
    isLongRunning: true,
    cacheFile: context.flags.string("cache-file"),
    signal,
    apply(values) {
      offered.resolve();
      return feed.apply(values);
    },
  });
  await Promise.race([offered.promise, loading]).catch((error: unknown) => {
    throw signal.aborted ? new CommandError("interrupted") : toCommandError(error);
  });
  return { loading };
}

/** Closing waits for the verdict on an offered version, which no longer counts by then. */
async function leave(
  loading: Promise<Config<unknown> | undefined> | undefined,
  feed: SettingsFeed | undefined,
): Promise<void> {
  const closing = (await loading)?.close();
  feed?.settle(undefined);
  await closing;
}
