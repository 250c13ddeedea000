// `config render|exec`: delivers a configuration to a program that does not use the SDK, as a file or as variables.

import { existsSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { type Config, ConfigError, type ConfigTree } from "../../../recipes/for-tools.ts";
import type { Client } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readTextFile } from "../client/read-input.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { SignalForwarder } from "../process/signals.ts";
import { Supervisor } from "../process/supervisor.ts";
import { checkFlags, readCheck } from "../service/checks.ts";
import { configCommand, keysFlag, readKeys } from "./arguments.ts";
import { overrideVariables, toVariables } from "./environment.ts";
import { updateFile } from "./rendered-file.ts";
import {
  afterStart,
  cacheFileFlag,
  type Delivery,
  readSource,
  reportFlags,
  type SourceOptions,
  sourceFlag,
  subscribe,
} from "./subscribe.ts";
import { parseTemplate } from "./template.ts";

const instanceFlags = [...reportFlags, ...checkFlags];

/**
 * Validates the source flags, connects and subscribes.
 *
 * @param watchFlag The flag that makes the command apply later changes. Only then does it take part in rollouts.
 */
async function connectAndSubscribe(
  context: CommandContext,
  name: string,
  watchFlag: "watch" | "restart",
  {
    check,
    encryptionKeys,
    ...delivery
  }: Omit<Delivery, "source" | "isLongRunning"> & Pick<SourceOptions, "check" | "encryptionKeys">,
): Promise<{ readonly config: Config<unknown>; readonly client: Client }> {
  const { flags } = context;
  const report = flags.boolean(watchFlag);
  // A single render is a step of a script, which must fail rather than continue with older values.
  const createSource = readSource(context, name, {
    report,
    check,
    encryptionKeys,
    allowEarlierRelease: report || watchFlag === "restart",
  });
  const unused = instanceFlags.find((candidate) => flags.isSet(candidate.name));
  if (unused !== undefined && !(report && flags.string("source") === "release")) {
    throw badArguments(`--${unused.name} requires --${watchFlag} and --source release`);
  }
  // A long-running command outlasts an outage. Any other one fails fast, unless it has a cache.
  const client = await context.connect(await context.endpoints(), {
    lazy: report || Boolean(delivery.cacheFile),
    followMembership: true,
  });
  return {
    client,
    config: await subscribe(context, { ...delivery, source: createSource(client), isLongRunning: report }),
  };
}

const render = configCommand({
  name: "config render",
  usage: "<name>",
  uses: { declaredIn: ["config"] },
  summary: "Renders a template to a file, and runs a reload command if the file changed",
  details:
    "The template is Mustache without HTML escaping, and a missing value is an error. The file is replaced " +
    "atomically, or in place if it is mounted alone or its directory is read-only. In a read-only directory, every run " +
    "reloads. The file is restored if the reload command fails. With --watch, the command reports each release as applied " +
    "or rejected, and can be a canary.\n\nExample: quorate config render releases/proxy --template haproxy.cfg.mustache " +
    "--output /etc/haproxy/haproxy.cfg --reload-command 'systemctl reload haproxy' --watch",
  flags: [
    flag.string("template", "Mustache template file"),
    flag.string("output", "File to write", "", { short: "o" }),
    flag.string("mode", "File mode, in octal", "0600"),
    flag.string("reload-command", "Shell command to run after the file has changed; a failure rejects the values"),
    flag.duration("reload-timeout", "Timeout of the reload command", "30s"),
    flag.boolean("watch", "Keep running, and render every change"),
    sourceFlag,
    keysFlag,
    passEnvFlag,
    ...instanceFlags,
  ],
  async run(context, name) {
    const { flags } = context;
    const [templatePath, path, mode] = [flags.string("template"), flags.string("output"), flags.string("mode")];
    if (templatePath === "" || path === "") throw badArguments("config render requires --template and --output");
    if (!/^0?[0-7]{3}$/.test(mode)) throw badArguments(`invalid --mode: expected octal, such as 0640, got ${mode}`);
    if (!flags.isSet("reload-command") && !flags.isSet("check-command")) {
      rejectProgramFlags(context, "--reload-command or --check-command");
    }
    const templateText = readTextFile(templatePath);
    const template = orInvalid(`parse ${templatePath}`, () => parseTemplate(templateText));
    const file = {
      path,
      mode: Number.parseInt(mode, 8),
      reloadCommand: flags.string("reload-command"),
      reloadTimeoutMs: flags.durationMs("reload-timeout"),
      environment: programEnvironment(context),
      warn: (message: string) => context.warn(message),
    };
    const encryptionKeys = readKeys(context);
    using stop = onStop();
    let pendingUpdate: Promise<boolean> | undefined;
    const apply = async (values: ConfigTree): Promise<void> => {
      stop.signal.throwIfAborted();
      const text = orInvalid(`render ${templatePath}`, () => template(values));
      pendingUpdate = updateFile(text, file).finally(() => {
        pendingUpdate = undefined;
      });
      context.warn((await pendingUpdate) ? `updated ${path}` : `${path} is up to date`);
    };
    const delivery = {
      hasValues: existsSync(path),
      check: readCheck(context),
      encryptionKeys,
      signal: stop.signal,
      apply,
    } as const;
    try {
      const { config } = await connectAndSubscribe(context, name, "watch", delivery).catch((error: unknown) => {
        if (!stop.signal.aborted) throw error;
        throw flags.boolean("watch") ? new SilentExit(0) : new CommandError("interrupted");
      });
      if (flags.boolean("watch")) {
        context.warn(`watching ${name}`);
        await aborted(stop.signal);
      }
      await config.close();
    } finally {
      // After a signal, the configuration stops waiting for `apply`, but a reload that fails must still restore the file.
      // --reload-timeout limits the wait, and a second signal ends it.
      await pendingUpdate?.catch((error: Error) => context.warn(error.message));
    }
  },
});

function orInvalid<T>(action: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw new CommandError(`failed to ${action}: ${(error as Error).message}`, exitStatus.invalidInput);
  }
}

const exec = configCommand({
  name: "config exec",
  usage: "<name> -- <program> [args...]",
  uses: { declaredIn: ["config"] },
  summary: "Runs a program with the configuration in its environment",
  details:
    "The value at http.timeoutMs becomes APP_HTTP__TIMEOUT_MS. Forwards signals, and exits with the status of the " +
    "program. With --restart, the command reports each release as applied or rejected, and can be a canary.\n\n" +
    "Example: quorate config exec releases/billing --restart -- python app.py",
  maxArguments: Number.POSITIVE_INFINITY,
  flags: [
    flag.string(
      "env-prefix",
      "Prefix of the variables; if empty, a publisher can set any variable, such as PATH",
      "APP_",
    ),
    flag.boolean("restart", "Restart the program when its variables change"),
    flag.duration(
      "start-period",
      "With --restart, a program that fails within this time rejects the values; failed health checks are ignored during it",
      "5s",
    ),
    stopTimeoutFlag,
    cacheFileFlag,
    sourceFlag,
    keysFlag,
    passEnvFlag,
    ...instanceFlags,
  ],
  async run(context, name) {
    const { args, dashAt, flags } = context;
    if (dashAt !== 1 || args.length < 2) {
      throw badArguments("config exec requires a name and a program after --: run quorate config exec NAME -- PROGRAM");
    }
    const prefix = flags.string("env-prefix");
    if (!/^\w*$/.test(prefix)) throw badArguments(`invalid --env-prefix: expected letters, digits or _, got ${prefix}`);
    const crashes: Crash[] = [];
    for (;;) {
      const crash = await runProgram(context, name, crashes).catch((error: unknown) => {
        // No release is left to try, so the program's own failure is the result.
        throw error instanceof ConfigError && crashes.length > 0 ? new SilentExit(crashes[0]!.status) : error;
      });
      if (crash === undefined) return;
      crashes.push(crash);
    }
  },
});

/** A first run of the program that failed within the start period. */
interface Crash {
  readonly variables: Record<string, string>;
  readonly status: number;
}

/**
 * Runs the program to its end, starting with the last release whose variables are not in `crashes`. Returns a crash
 * that rejects its release. Waiting for the start period in `apply` instead would delay every registration.
 */
async function runProgram(
  context: CommandContext,
  name: string,
  crashes: readonly Crash[],
): Promise<Crash | undefined> {
  const { args, flags } = context;
  let first: Crash["variables"] | undefined;
  // The program gets the secrets of this configuration, but not the keys, which may decrypt others too.
  const inherited = programEnvironment(context);
  const supervisor = new Supervisor({
    command: args.slice(1),
    startPeriodMs: flags.durationMs("start-period"),
    stopTimeoutMs: flags.durationMs("stop-timeout"),
    warn: (message) => context.warn(message),
  });
  const check = readCheck(context);
  const encryptionKeys = readKeys(context);
  using signals = new SignalForwarder();
  signals.forwardOthersTo(supervisor);
  const { config, client } = await connectAndSubscribe(context, name, "restart", {
    check: check && afterStart(check, supervisor),
    encryptionKeys,
    cacheFile: flags.string("cache-file"),
    signal: signals.stop,
    async apply(values) {
      if (supervisor.hasStarted && !flags.boolean("restart")) return;
      const variables = toVariables(values, flags.string("env-prefix"));
      const crash = crashes.find((other) => isDeepStrictEqual(other.variables, variables));
      if (crash !== undefined && !supervisor.hasStarted) {
        throw new Error(`the program exited with status ${crash.status} within the start period`);
      }
      // Remember the variables of the first run only. A later run is a restart, which `apply` itself verifies.
      first = supervisor.hasStarted ? undefined : variables;
      await supervisor.apply(overrideVariables(inherited, variables, flags.string("env-prefix")));
    },
  }).catch(async (error: unknown) => {
    if (!signals.stop.aborted) throw error;
    if (!supervisor.hasStarted) throw new CommandError("interrupted");
    // The program starts before the instance has registered.
    signals.forwardAllTo(supervisor);
    throw new SilentExit(await supervisor.ended);
  });
  // Leave the rollout at once, so that a restart that the signal interrupts is not held against the release.
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= config.close());
  supervisor.stopping.addEventListener("abort", () => void close());
  signals.forwardAllTo(supervisor);
  if (!flags.boolean("restart")) await close().then(() => client.close());
  const status = await supervisor.ended;
  const isFailure = status !== 0 && !supervisor.stopping.aborted;
  const hasReleases = flags.boolean("restart") && flags.string("source") === "release";
  if (isFailure && hasReleases && supervisor.isStarting && first !== undefined) {
    await close().then(() => client.close());
    return { variables: first, status };
  }
  // After a crash, the report is left to expire: a canary that disappears fails the rollout, and one that leaves does not.
  if (!isFailure) await close();
  if (status !== 0) throw new SilentExit(status);
  return undefined;
}

export const deliveryCommands: readonly Command[] = [render, exec];
