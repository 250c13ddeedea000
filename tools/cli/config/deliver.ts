// `config render|exec`: delivers a configuration to a program that does not use the SDK, as a file or as variables.

import { existsSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import {
  alwaysRequired,
  type Config,
  ConfigError,
  type ConfigSource,
  type ConfigTree,
  clusterSource,
  type HealthCheck,
  loadConfigWithBackoff,
  releaseSource,
  withoutSurvivor,
} from "../../../recipes/for-tools.ts";
import type { Client, Logger, StandardSchema } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readTextFile } from "../client/read-input.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { escapeControls } from "../printers/report.ts";
import { passEnvFlag, programEnvironment, rejectProgramFlags, stopTimeoutFlag } from "../process/environment.ts";
import { SignalForwarder } from "../process/signals.ts";
import { checkFlags, readCheck } from "../service/checks.ts";
import { configCommand, keysFlag, readKeys, readLabels } from "./arguments.ts";
import { overrideVariables, toVariables } from "./environment.ts";
import { updateFile } from "./rendered-file.ts";
import { Supervisor } from "./supervisor.ts";
import { parseTemplate } from "./template.ts";

const sourceFlag = flag.string(
  "source",
  "What <name> is: release (published by config publish), prefix (one key per value) or key (one document)",
  "release",
);

const instanceFlags = [
  flag.string("instance", "Instance ID in config status and --canary-instances; by default host-pid"),
  flag.list("labels", "Labels for --canary-labels, as name=value"),
  ...checkFlags,
];

interface Delivery {
  /** The flag that makes the command apply later changes. Only then does it take part in rollouts. */
  readonly watchFlag: "watch" | "restart";
  readonly check: HealthCheck | undefined;
  /** Read before signals are handled: the read is synchronous, and `--encryption-keys-file` may be a pipe that blocks. */
  readonly encryptionKeys: readonly string[];
  readonly cacheFile?: string;
  /** Whether the program has values already. They may be newer than those of a member without a leader. */
  readonly hasValues?: boolean;
  readonly signal: AbortSignal;
  /** Puts the values into effect, or throws to reject them. The error's message must not contain values. */
  apply(values: ConfigTree): Promise<void>;
}

/** Validates the source flags, and returns a function that creates the source. */
function readSource(
  context: CommandContext,
  name: string,
  { watchFlag, check, encryptionKeys }: Delivery,
): (client: Client) => ConfigSource {
  const { flags } = context;
  const [kind, report] = [flags.string("source"), flags.boolean(watchFlag)];
  if (!["release", "prefix", "key"].includes(kind)) {
    throw badArguments(`invalid --source: expected release, prefix or key, got ${kind}`);
  }
  const unused = instanceFlags.find((candidate) => flags.isSet(candidate.name));
  if (unused !== undefined && !(report && kind === "release")) {
    throw badArguments(`--${unused.name} requires --${watchFlag} and --source release`);
  }
  if (kind === "key") return (client) => clusterSource(client, { key: name });
  if (kind === "prefix") return (client) => clusterSource(client, { prefix: name });
  if (name.endsWith("/")) throw badArguments(`invalid configuration name ${name}: for plain keys, add --source prefix`);
  const instance = flags.string("instance") || undefined;
  const options = { report, instance, check, labels: readLabels(context, "labels"), encryptionKeys };
  // A single render is a step of a script, which must fail rather than continue with older values.
  const allowEarlierRelease = report || watchFlag === "restart";
  return (client) => releaseSource(client, name, { ...options, allowEarlierRelease });
}

/** Applies the current values and then each change, until the result is closed. */
async function subscribe(
  context: CommandContext,
  name: string,
  delivery: Delivery,
): Promise<{ readonly config: Config<unknown>; readonly client: Client }> {
  const { watchFlag, cacheFile = "", signal } = delivery;
  const createSource = readSource(context, name, delivery);
  // A long-running command outlasts an outage. Any other one fails fast, unless it has a cache.
  const isLongRunning = context.flags.boolean(watchFlag);
  const client = await context.connect(await context.endpoints(), {
    lazy: isLongRunning || cacheFile !== "",
    followMembership: true,
  });
  const warn = (_: object, message: string): void => context.warn(escapeControls(message));
  const logger: Logger = { debug() {}, info() {}, warn, error: warn };
  const source = alwaysRequired(createSource(client));
  let failure: unknown;
  // Each retry reloads or restarts a program that works with the previous values, so retries are rare.
  const backoff = { initialMs: 20_000, maxMs: 3_600_000 };
  const config = await loadConfigWithBackoff(backoff, {
    schema: anyValues,
    sources: [delivery.hasValues ? withoutSurvivor(source) : source],
    apply: (values) =>
      delivery.apply(values as ConfigTree).catch((error: unknown) => {
        failure = error;
        throw new ConfigError("CONFIG_APPLY_FAILED", (error as Error).message, [], { cause: error });
      }),
    logger,
    signal,
    ...(cacheFile === "" ? {} : { lastGood: cacheFile }),
    ...(isLongRunning ? {} : context.callOptions),
  }).catch((error: unknown) => {
    // The error of `apply` has the more specific exit status.
    throw failure instanceof CommandError ? failure : error;
  });
  config.on("recovered", () => context.warn("the configuration is valid again"));
  return { config, client };
}

const anyValues: StandardSchema = { "~standard": { version: 1, vendor: "quorate", validate: (value) => ({ value }) } };

const render = configCommand({
  name: "config render",
  usage: "<name>",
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
      watchFlag: "watch",
      hasValues: existsSync(path),
      check: readCheck(context),
      encryptionKeys,
      signal: stop.signal,
      apply,
    } as const;
    try {
      const { config } = await subscribe(context, name, delivery).catch((error: unknown) => {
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
    flag.string("cache-file", "File that keeps the last values, to start from while the cluster is unavailable"),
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
  const { config, client } = await subscribe(context, name, {
    watchFlag: "restart",
    check: check && { ...check, run: (options) => supervisor.isStarting || check.run(options) },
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
