// The `config` commands that change releases, and their progress.

import { decodeExactly } from "../../../lib/text/decode.ts";
import {
  type CanarySelector,
  ConfigReleases,
  encryptionKeysVariable,
  generateEncryptionKey,
  type PublishOptions,
  type PublishResult,
  parseSetting,
  type ReleaseStatus,
  type RolloutOptions,
  requirePath,
} from "../../../recipes/for-tools.ts";
import { QuorateError } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { ProgressBar } from "../client/progress-bar.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { escapeControls, lines, print } from "../printers/report.ts";
import { configCommand, keysFlag, readCount, readKeys, readLabels, readPaths } from "./arguments.ts";
import {
  notFound,
  plainTextFlag,
  printDiff,
  readDocument,
  readInput,
  restoreSecretsFlag,
  secretFlag,
  warnAbout,
} from "./inspect.ts";
import { diffText, resultText, suggestCommand } from "./output.ts";
import { openSource, sourceChoices, sourceFlags } from "./source.ts";

const authorFlag = flag.string("author", "A name to record beside the user of the credentials");
const baseVersionFlag = flag.integer("base-version", "Fail unless this is the stable version; 0 means none");
const versionFlag = flag.integer("version", "Fail unless the canary has this version");
/** A stalled instance must not block a script forever. */
const defaultTimeoutMs = 120_000;
const timeoutFlag = flag.duration(
  "timeout",
  "Time limit for the wait, after which a canary that has not passed is rolled back; 0s for none",
);
const waitFlagsFor = (description: string) => [
  flag.boolean("wait", `${description}; --wait=false returns at once`, "true"),
  flag.duration("timeout", "Time limit for the wait; 0s for none. Unless set: 2m plus the bake time"),
];
const waitFlags = waitFlagsFor("Wait until all instances have applied the release, and roll it back if one fails");
const autoPromoteFlag = flag.boolean(
  "auto-promote",
  "Release to all instances once the canaries have run it for the bake time",
);

const exitStatuses =
  "Exit status: 3 if the values are invalid, 7 after a conflict, 8 if the release was rolled back, and 9 if the " +
  "command timed out or was interrupted.";

async function openReleases(context: CommandContext, name: string): Promise<ConfigReleases> {
  const { flags } = context;
  const author = flags.string("author") || undefined;
  return new ConfigReleases(await context.client(), name, { author, encryptionKeys: readKeys(context) });
}

/** Shows each stage of a rollout on its own line, and the instances' progress within it as a bar. */
function progressReporter(bar: ProgressBar, isTerminal: boolean): (status: ReleaseStatus) => void {
  let shownStage = "";
  return ({ rollout, instances }) => {
    const isCanary = rollout?.stage === "canary";
    const stage =
      rollout && `Rolling out version ${rollout.release.version} to ${isCanary ? "the canaries" : "all instances"}`;
    if (stage !== undefined && stage !== shownStage)
      bar.log(instances.length > 0 ? stage : `${stage}; none is running`);
    shownStage = stage ?? shownStage;
    const targets = instances.filter((instance) => instance.isCanary || !isCanary);
    const count = (wanted: string): number => targets.filter(({ state }) => state === wanted).length;
    const baking = count("baking") === 0 ? "" : `, ${count("baking")} baking`;
    // A throttled update would stay invisible until the next change, which can take the whole bake time.
    if (isTerminal) bar.clear();
    if (targets.length === 0) return;
    bar.update(count("applied") / targets.length, `${count("applied")} of ${targets.length} applied${baking}`);
  };
}

interface ChangeOptions {
  readonly isWaiting: boolean;
  /** Whether the user requested a rollback, which makes that outcome a success. */
  readonly isRollback?: boolean;
  /** The time limit without --timeout; 0 for none. */
  readonly timeoutMs?: number;
  /** Extends that limit. */
  readonly bakeTimeMs?: number | undefined;
}

/** Runs a call that changes releases, prints its result, and maps the outcome to an exit status. */
async function change(
  context: CommandContext,
  name: string,
  { isWaiting, isRollback = false, timeoutMs = defaultTimeoutMs, bakeTimeMs = 0 }: ChangeOptions,
  call: (options: RolloutOptions) => Promise<PublishResult>,
): Promise<void> {
  const { flags, io } = context;
  if (!isWaiting && flags.isSet("timeout")) throw badArguments("--timeout requires --wait");
  using stop = onStop();
  const bar = new ProgressBar("Instances", { stream: io.errors });
  const onProgress = progressReporter(bar, (io.errors as Partial<NodeJS.WriteStream>).isTTY === true);
  const timeout = (flags.isSet("timeout") ? flags.durationMs("timeout") : timeoutMs + bakeTimeMs) || undefined;
  const options = isWaiting ? { timeout, onProgress } : context.callOptions;
  const result = await call({ ...options, signal: stop.signal })
    .catch((error: unknown) => {
      const isUnknown = error instanceof QuorateError && ["TIMEOUT", "INDETERMINATE"].includes(error.code);
      if (!isUnknown && !stop.signal.aborted) throw error;
      const reason = isUnknown ? escapeControls(error.message) : "interrupted";
      const advice = `To see whether a rollout is unfinished, run ${suggestCommand(context, "status", name)}`;
      throw new CommandError(`${reason}\n${advice}`, exitStatus.unfinished);
    })
    .finally(() => bar.clear());
  warnAbout(context, result.warnings);
  const next = result.state === "canary" ? suggestCommand(context, "finish", name) : undefined;
  await print(context, { ...result, next }, () =>
    lines([resultText(name, result), ...(next === undefined ? [] : [`Finish the rollout with: ${next}`])]),
  );
  if (result.state === "rolledBack" && !isRollback) {
    const reason = escapeControls(result.reason ?? "no reason was given");
    throw new CommandError(`version ${result.version} was rolled back: ${reason}`, exitStatus.rolledBack);
  }
  if (result.rejection !== undefined) throw new CommandError(escapeControls(result.rejection));
}

function readCanary(context: CommandContext): CanarySelector | undefined {
  const { flags } = context;
  const given = ["canary-instances", "canary-labels", "canary-percent"].filter((name) => flags.isSet(name));
  if (given.length > 1) throw badArguments(`${given.map((name) => `--${name}`).join(" and ")} are mutually exclusive`);
  const [name] = given;
  if (name === undefined) return undefined;
  // An empty value, as from an unset shell variable, must not turn a canary into a release to all instances.
  if (flags.list(name).length === 0) throw badArguments(`invalid --${name}: the value is empty`);
  if (name === "canary-instances") return { instances: flags.list(name) };
  if (name === "canary-labels") return { labels: readLabels(context, name) };
  const percent = Number(flags.string(name));
  if (percent > 0 && percent <= 100) return { percent };
  throw badArguments(`invalid --${name}: expected a number above 0 and at most 100, got ${flags.string(name)}`);
}

const canaryChoices = "--canary-percent, --canary-labels or --canary-instances";
const canaryFlags = (when: string) => [
  flag.list("canary-instances", `Release to the instances with these IDs ${when}`),
  flag.list("canary-labels", `Release to the instances with all of these name=value labels ${when}`),
  flag.string("canary-percent", `Release to this percentage of the running instances ${when}`),
];

function readWaitOptions(context: CommandContext): { readonly wait: boolean; readonly autoPromote?: boolean } {
  const wait = context.flags.boolean("wait");
  const autoPromote = context.flags.boolean("auto-promote");
  if (autoPromote && !wait) throw badArguments("--auto-promote requires --wait");
  if (autoPromote && readCanary(context) === undefined) throw badArguments(`--auto-promote requires ${canaryChoices}`);
  return wait ? { wait, autoPromote } : { wait };
}

/** The flags of the commands that create a release. */
const publishFlags = [
  flag.string("message", "Description of the change", "", { short: "m" }),
  authorFlag,
  flag.boolean("create", "Create the configuration if it does not exist"),
  baseVersionFlag,
  ...canaryFlags("first"),
  autoPromoteFlag,
  flag.duration("bake-time", "How long each instance must run the release; without a canary, 0s unless set", "15s"),
  ...waitFlags,
  secretFlag,
  plainTextFlag,
  restoreSecretsFlag,
  keysFlag,
  flag.boolean("force", "Skip validation against the applications' schemas and keys"),
  flag.integer("max-history", "Number of releases to keep from now on, from 2 to 1000; initially 100"),
];

/** The options that the commands which create a release read from their flags. */
interface PublishFlags extends PublishOptions {
  readonly wait: boolean;
  readonly bakeTime: number | undefined;
}

function readPublishOptions(context: CommandContext): PublishFlags {
  const { flags } = context;
  return {
    message: flags.isSet("message") ? flags.string("message") : undefined,
    baseVersion: readCount(context, "base-version"),
    canary: readCanary(context),
    bakeTime: flags.isSet("bake-time") ? flags.durationMs("bake-time") : undefined,
    ...readWaitOptions(context),
    create: flags.boolean("create"),
    secrets: readPaths(context, "secret"),
    plainText: readPaths(context, "plain-text"),
    restoreSecrets: readPaths(context, "restore-secrets"),
    force: flags.boolean("force"),
    maxHistory: readCount(context, "max-history"),
  };
}

/** Runs a call that creates a release. */
async function release(
  context: CommandContext,
  name: string,
  options: PublishFlags,
  call: (releases: ConfigReleases, options: PublishOptions) => Promise<PublishResult>,
): Promise<void> {
  const releases = await openReleases(context, name);
  await change(context, name, { isWaiting: options.wait, bakeTimeMs: options.bakeTime }, (more) =>
    call(releases, { ...options, ...more }),
  );
}

const publish = configCommand({
  name: "config publish",
  usage: "<name> <file>",
  summary: "Validates a file and publishes it as a new release",
  details:
    "<file> is JSON or YAML and replaces all values; - reads stdin. The command waits until the instances have " +
    "applied the release, and rolls it back if one rejects it. A canary then stays until you promote it; with " +
    `--auto-promote, it goes to all instances once the canaries have run it for --bake-time.\n\n${exitStatuses}\n\n` +
    "Example: quorate config publish releases/shop shop.yaml -m 'Raise the timeout' --canary-percent 10 --auto-promote",
  maxArguments: 2,
  flags: publishFlags,
  async run(context, name) {
    const [, path] = context.args;
    if (path === undefined) throw badArguments("config publish requires a JSON or YAML file, or - for stdin");
    const options = readPublishOptions(context);
    const values = await readDocument(context, path);
    await release(context, name, options, (releases, all) => releases.publish(values, all));
  },
});

/** Splits `path=text` at the first `=` outside quotes. The error does not quote the argument, which may be a secret. */
function splitAssignment(argument: string, expected: string): [path: string, text: string] {
  const [, path, text] = /^((?:"(?:[^"\\]|\\.)*"|[^="])+)=(.*)$/s.exec(argument) ?? [];
  if (path === undefined || text === undefined) throw badArguments(`invalid argument: expected ${expected}`);
  return [path, text];
}

async function readAssignments(context: CommandContext): Promise<Record<string, unknown>> {
  const entries: [string, unknown][] = [];
  for (const argument of context.args.slice(1)) {
    const [path, text] = splitAssignment(argument, "path=value, such as db.poolSize=20");
    // A lone surrogate stands for a byte of the command line that is not UTF-8.
    if (/\p{Surrogate}/u.test(argument))
      throw badArguments(`invalid value at ${path}: it is not UTF-8; encode it with base64`);
    entries.push([path, await parseSetting(requirePath(path), text)]);
  }
  for (const argument of context.flags.occurrences("from-file")) {
    const [path, file] = splitAssignment(argument, "--from-file path=file");
    const text = await readValueFile(context, file);
    if (text.indexOf("\n") === text.length - 1) {
      warnAbout(context, [
        { path, message: "the value ends with a newline, which is kept; to omit it, write the input with printf %s" },
      ]);
    }
    entries.push([path, text]);
  }
  if (entries.length === 0) throw badArguments("config set requires path=value or --from-file");
  const values = Object.fromEntries(entries);
  if (Object.keys(values).length < entries.length) throw badArguments("invalid arguments: a path is given twice");
  return values;
}

const set = configCommand({
  name: "config set",
  usage: "<name> [path=value]...",
  summary: "Publishes the stable release with single values changed",
  details:
    "A name with dots needs double quotes, which the shell must not remove: 'limits.\"a.example.com\"=3'. " +
    "A value is read as JSON, or else as a string: 20 is a number, and '\"20\"' a string. So is 1.10, whose zero a number would lose. Other users can read a " +
    "command line, so pass secrets with --from-file. The release is validated and rolled out as by config publish. " +
    `A concurrent release is never overwritten.\n\n${exitStatuses}\n\n` +
    "Example: quorate config set releases/shop db.poolSize=20 --canary-percent 10 --auto-promote",
  maxArguments: Number.POSITIVE_INFINITY,
  flags: [
    flag.list(
      "from-file",
      "Sets a path to the exact text of a UTF-8 file, as path=file; the file - is stdin; repeatable",
    ),
    ...publishFlags,
  ],
  async run(context, name) {
    const options = readPublishOptions(context);
    const values = await readAssignments(context);
    await release(context, name, options, (releases, all) => releases.set(values, all));
  },
});

const unset = configCommand({
  name: "config unset",
  usage: "<name> <path>...",
  summary: "Publishes the stable release without the given values",
  details: `The release is validated and rolled out as by config publish.\n\n${exitStatuses}`,
  maxArguments: Number.POSITIVE_INFINITY,
  flags: publishFlags,
  async run(context, name) {
    const paths = context.args.slice(1);
    if (paths.length === 0) throw badArguments("config unset requires a path, such as db.poolSize");
    await release(context, name, readPublishOptions(context), (releases, all) => releases.unset(paths, all));
  },
});

const copy = configCommand({
  name: "config copy",
  // A denial may concern either configuration, and the cluster of another context.
  uses: undefined,
  usage: "<name>",
  summary: "Publishes a release of another environment in this one",
  details:
    "The command prints the changes, validates them against the instances of this environment, and rolls them out as " +
    "config publish does. This environment keeps its own secrets, except for those in --copy-secrets and " +
    `--overrides. Secrets are masked.\n\n${exitStatuses}\n\n` +
    "Example: quorate --context production config copy releases/shop --source-context staging --overrides production.yaml",
  flags: [
    ...sourceFlags,
    flag.string("overrides", "JSON or YAML file that is merged over the source's values"),
    flag.list("unset", "Paths of the source to leave out"),
    flag.list("copy-secrets", "Secrets to take from the source and encrypt with this environment's key; * for all"),
    flag.boolean("dry-run", "Print and validate the changes, and publish nothing"),
    ...publishFlags,
  ],
  async run(context, name) {
    const { flags, callOptions } = context;
    const options = readPublishOptions(context);
    const source = await openSource(context, name);
    if (source === undefined) throw badArguments(`config copy requires ${sourceChoices}`);
    const content = {
      // An empty file name, as from an unset shell variable, must not drop the overrides.
      overrides: flags.isSet("overrides") ? await readDocument(context, flags.string("overrides")) : undefined,
      unset: readPaths(context, "unset"),
      copySecrets: readPaths(context, "copy-secrets"),
    };
    const target = await openReleases(context, name);
    const preview = await target.diff(source, {
      version: readCount(context, "source-version"),
      copy: content,
      secrets: options.secrets,
      plainText: options.plainText,
      restoreSecrets: options.restoreSecrets,
      ...callOptions,
    });
    const { baseVersion, version } = preview;
    if (flags.boolean("dry-run")) {
      if (baseVersion === 0 && !options.create)
        context.warn(`${name} has no release here, so the copy needs --create.`);
      if ((options.baseVersion ?? baseVersion) !== baseVersion) {
        throw new CommandError(
          `failed to copy to ${name}: its version is ${baseVersion}, not --base-version`,
          exitStatus.conflict,
        );
      }
      return printDiff(context, preview);
    }
    if (preview.issues.length === 0 || options.force) context.io.errors.write(diffText(preview));
    // Publish what was shown, even if either environment has changed since.
    await release(context, name, options, (releases, all) =>
      releases.copy(source, { ...all, ...content, version, baseVersion: options.baseVersion ?? baseVersion }),
    );
  },
});

const widen = configCommand({
  name: "config widen",
  usage: "<name>",
  summary: "Releases the canary to more instances",
  details:
    "The command waits until the present canaries have run the release for its bake time, adds the selected " +
    "instances, and waits until they have applied it. If an instance rejects it, it is rolled back. With " +
    "--auto-promote, it then bakes again and goes to all instances. --wait=false widens at once, if every canary has applied " +
    `it. --canary-percent includes the present canaries.\n\n${exitStatuses}\n\n` +
    "Example: quorate config widen releases/shop --canary-percent 50",
  flags: [...canaryFlags("too"), autoPromoteFlag, versionFlag, ...waitFlags, authorFlag, keysFlag],
  async run(context, name) {
    const selector = readCanary(context);
    if (selector === undefined) throw badArguments(`config widen requires ${canaryChoices}`);
    const options = { version: readCount(context, "version"), ...readWaitOptions(context) };
    const releases = await openReleases(context, name);
    const { rollout } = await releases.status(context.callOptions);
    // Before a promotion, the new canaries bake too.
    const bakeTimeMs = (rollout?.bakeTimeMs ?? 0) * (options.autoPromote ? 2 : 1);
    await change(context, name, { isWaiting: options.wait, bakeTimeMs }, (more) =>
      releases.widen(selector, { ...options, ...more }),
    );
  },
});

const promote = configCommand({
  name: "config promote",
  usage: "<name>",
  summary: "Releases the canary to all instances",
  details: exitStatuses,
  flags: [
    versionFlag,
    flag.boolean(
      "force",
      "Promote even if canaries have failed or have not applied it yet; --wait then defaults to false",
    ),
    ...waitFlags,
    authorFlag,
    keysFlag,
  ],
  async run(context, name) {
    const { flags } = context;
    const options = {
      version: readCount(context, "version"),
      force: flags.boolean("force"),
      // --force overrides a rejection by the instances. Waiting would see that rejection and roll back.
      wait: flags.isSet("wait") ? flags.boolean("wait") : !flags.boolean("force"),
    };
    const releases = await openReleases(context, name);
    await change(context, name, { isWaiting: options.wait }, (more) => releases.promote({ ...options, ...more }));
  },
});

const rollback = configCommand({
  name: "config rollback",
  usage: "<name>",
  summary: "Withdraws the canary, or restores the values of an earlier release",
  details:
    "Restored values are published as a new version, so the history is never rewritten. Each secret that has changed " +
    "since must be in --keep-secrets or --restore-secrets.",
  flags: [
    flag.integer("to", "Version to restore; by default the previous stable release"),
    flag.string("message", "Reason for the rollback", "", { short: "m" }),
    authorFlag,
    flag.integer("version", "Fail unless the canary or, without one, the stable release has this version"),
    flag.boolean("force", "Skip validation, and allow a version that was rolled back"),
    ...waitFlagsFor("Wait until all instances have reported on the restored values, and fail if one rejects them"),
    plainTextFlag,
    flag.list("keep-secrets", "Secrets that have changed since that version and keep their present value; * for all"),
    restoreSecretsFlag,
    keysFlag,
  ],
  async run(context, name) {
    const { flags } = context;
    const options = {
      to: readCount(context, "to"),
      message: flags.string("message") || undefined,
      plainText: readPaths(context, "plain-text"),
      keepSecrets: readPaths(context, "keep-secrets"),
      restoreSecrets: readPaths(context, "restore-secrets"),
      version: readCount(context, "version"),
      force: flags.boolean("force"),
      wait: flags.boolean("wait"),
    };
    const releases = await openReleases(context, name);
    await change(context, name, { isWaiting: options.wait, isRollback: true }, (more) =>
      releases.rollback({ ...options, ...more }),
    );
  },
});

const finish = configCommand({
  name: "config finish",
  usage: "<name>",
  summary: "Waits for an unfinished rollout, and promotes it or rolls it back",
  details: `Continues where config publish stopped. It is safe to run while the publisher still waits.\n\n${exitStatuses}`,
  flags: [timeoutFlag, authorFlag, keysFlag],
  async run(context, name) {
    const releases = await openReleases(context, name);
    if ((await releases.history({ limit: 1, ...context.callOptions })).length === 0) throw notFound(name);
    await change(context, name, { isWaiting: true, timeoutMs: 0 }, (options) => releases.finish(options));
  },
});

const remove = configCommand({
  name: "config delete",
  usage: "<name>",
  summary: "Deletes a configuration and its history",
  details: "This cannot be undone. While instances are running, the command fails with the exit status 7.",
  flags: [flag.boolean("force", "Delete it although instances are running; they keep their values by default")],
  async run(context, name) {
    const releases = new ConfigReleases(await context.client(), name, { encryptionKeys: [] });
    await releases.delete({ force: context.flags.boolean("force"), ...context.callOptions });
    await print(context, { deleted: name }, () => lines([`Deleted ${name}.`]));
  },
});

const keygen: Command = {
  name: "config keygen",
  summary: "Prints a new key for encrypting secrets",
  details: `Give the key to publishers and applications, in ${encryptionKeysVariable} or --encryption-keys-file. The cluster never receives it.`,
  isStandalone: true,
  async run(context) {
    context.expectAtMost(0, "config keygen takes no arguments");
    await context.out.write(`${generateEncryptionKey()}\n`);
  },
};

const rotateKeys = configCommand({
  name: "config rotate-keys",
  usage: "<name>",
  summary: "Publishes the stable values again, with their secrets encrypted by the first key",
  details:
    "Give all applications the new and the old key first, then run this command with the same keys. Earlier " +
    "releases still need the old key.",
  flags: [...waitFlags, authorFlag, keysFlag],
  async run(context, name) {
    if (readKeys(context).length === 0) {
      throw badArguments(
        `config rotate-keys requires keys: set ${encryptionKeysVariable}=NEW,OLD or --encryption-keys-file`,
      );
    }
    const releases = await openReleases(context, name);
    // Read the secrets decrypted, which fails if the old key is missing. Masked ones would stay under that key.
    const stable = await releases.get({ secretFormat: "decrypted", ...context.callOptions });
    if (stable === undefined) throw new CommandError(`${name} has no stable release`);
    const wait = context.flags.boolean("wait");
    await change(context, name, { isWaiting: wait }, (more) =>
      releases.publish(stable.values, { message: "Rotate keys", baseVersion: stable.version, wait, ...more }),
    );
  },
});

export const releaseCommands: readonly Command[] = [
  publish,
  set,
  unset,
  copy,
  widen,
  promote,
  rollback,
  finish,
  remove,
  keygen,
  rotateKeys,
];

async function readValueFile(context: CommandContext, file: string): Promise<string> {
  const text = await readInput(context, file, decodeExactly);
  if (text.startsWith("\uFEFF")) context.warn(`The value from ${file} starts with a byte order mark, which is kept.`);
  return text;
}
