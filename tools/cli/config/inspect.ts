// `config list|get|diff|history|status`: the commands that only read releases.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import {
  type ConfigIssue,
  ConfigReleases,
  type ConfigTree,
  describeAuthor,
  findQuotedPath,
  formatYaml,
  listConfigs,
  masked,
  maxYamlBytes,
  parseConfigDocument,
  pathText,
  type ReleaseDiff,
  requirePath,
  valueAt,
} from "../../../recipes/for-tools.ts";
import { scanConfigs } from "../../console/live/config-scan.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readText } from "../client/read-input.ts";
import { deniedListHelp, listReadable } from "../client/readable-list.ts";
import { flag } from "../flag.ts";
import { escapeControls, print, table } from "../printers/report.ts";
import { configCommand, keysFlag, readCount, readKeys, readPaths, toCommandError } from "./arguments.ts";
import { diffText, historyText, statusText, suggestCommand, timeText } from "./output.ts";
import { openSource, sourceChoices, sourceFlags } from "./source.ts";

export const secretFlag = flag.list(
  "secret",
  "Paths to encrypt, such as db.password or services.*.token; they stay encrypted in all later releases",
);

export const plainTextFlag = flag.list(
  "plain-text",
  "Paths to store unencrypted, although they are or look like known secrets",
);

export const restoreSecretsFlag = flag.list(
  "restore-secrets",
  "Secrets that may return to an old value, which a later release has replaced; * for all",
);

export function warnAbout(context: CommandContext, warnings: readonly ConfigIssue[] = []): void {
  for (const { path, message } of warnings)
    context.warn(escapeControls(`Warning: ${path === "" ? "" : `${path}: `}${message}`));
}

const malformed = (path: string, cause: string): CommandError =>
  new CommandError(
    escapeControls(`failed to parse ${path === "-" ? "stdin" : path}: ${cause}`),
    exitStatus.invalidInput,
  );

/** Returns the text of a file, or of stdin if `path` is `-`. The limit is far above that of a release. */
export async function readInput(
  { io }: CommandContext,
  path: string,
  decode?: (bytes: Uint8Array) => string,
): Promise<string> {
  const text = await readText(io.input, path, maxYamlBytes, decode);
  // An empty input usually means that the command before the pipe failed.
  if (text.trim() === "") throw malformed(path, "it is empty");
  return text;
}

/** Reads a JSON or YAML document with {@link readInput}. */
export async function readDocument(context: CommandContext, path: string): Promise<ConfigTree> {
  return parseConfigDocument(await readInput(context, path)).catch((error: Error) => {
    throw malformed(path, error.message);
  });
}

/** Prints the differences, and fails if the new values were validated and would be rejected. */
export async function printDiff(context: CommandContext, result: ReleaseDiff, isValidated = true): Promise<void> {
  warnAbout(context, result.warnings);
  await print(context, result, () => diffText(result));
  if (!isValidated || result.issues.length === 0) return;
  const issues = result.issues.map(({ path, message, source }) =>
    escapeControls(`${path || "(root)"}: ${message}${source === undefined ? "" : ` (${source})`}`),
  );
  throw new CommandError(`the release would be rejected:\n  ${issues.join("\n  ")}`, exitStatus.invalidInput);
}

const plainKeysHint = (prefix: string): string =>
  `Plain keys, which clusterSource reads, are not releases; show them with quorate get --prefix ${shellQuotePositional(prefix)}`;

export const notFound = (name: string): CommandError =>
  new CommandError(`${name} has no release: run quorate config list to see all names\n${plainKeysHint(name)}`);

const list: Command = {
  name: "config list",
  usage: "[prefix]",
  summary: "Lists the configurations that have releases",
  details:
    "Without [prefix] it scans the whole keyspace, so pass one, such as releases/, if the cluster holds much data. " +
    "A user who may not read the whole prefix gets the configurations under the prefixes that their roles may read. " +
    deniedListHelp,
  async run(context) {
    context.expectAtMost(1, "config list takes at most a prefix");
    const [prefix = ""] = context.args;
    const configs = await listReadable(context, "configurations", {
      prefix,
      all: (client) => listConfigs(client, { prefix, ...context.callOptions }),
      readable: (client, user, signal) => scanConfigs(client, user, prefix, signal),
    }).catch((error) => {
      throw toCommandError(error);
    });
    const rows = configs.map(({ name, stable, canary }) => {
      const latest = canary ?? stable;
      const author = latest === undefined ? "" : describeAuthor(latest, latest.author);
      return [name, stable?.version ?? "", canary?.version ?? "", timeText(latest?.publishedAt), author];
    });
    if (configs.length === 0) context.warn(`No configuration has a release. ${plainKeysHint(prefix || "PREFIX")}`);
    await print(context, configs, () => table(["Name", "Stable", "Canary", "Published", "Author"], rows));
  },
};

const get = configCommand({
  name: "config get",
  usage: "<name> [path]",
  uses: { declaredIn: ["config-releases"], isReadOnly: true },
  summary: "Prints the values of a release, or the value at a path",
  details:
    "Prints YAML on a terminal and JSON otherwise. Secrets are printed as ***, which config publish replaces with the " +
    "stored secret, so the output can be edited and published again.",
  maxArguments: 2,
  flags: [
    flag.integer("version", "Version to print; by default the stable release"),
    flag.boolean("reveal", "Decrypt secrets and print them"),
    flag.boolean("raw", "Print the string at [path] exactly, without quotes or an added newline"),
    keysFlag,
  ],
  async run(context, name) {
    const [, text] = context.args;
    const path = text === undefined ? [] : requirePath(text);
    const version = readCount(context, "version");
    const releases = new ConfigReleases(await context.client(), name, { encryptionKeys: readKeys(context) });
    const secretFormat = context.flags.boolean("reveal") ? "decrypted" : "masked";
    const release = await releases.get({ version, secretFormat, ...context.callOptions });
    if (release === undefined) {
      if ((await releases.history({ limit: 1, ...context.callOptions })).length === 0) throw notFound(name);
      const missing = version === undefined ? "stable release" : `version ${version}`;
      throw new CommandError(`${name} has no ${missing}: run ${suggestCommand(context, "history", name)}`);
    }
    const value = valueAt(release.values, path);
    if (value === undefined) {
      const quoted = findQuotedPath(release.values, path);
      const remedy = quoted === undefined ? "" : `; for a key with dots, write '${pathText(quoted)}'`;
      throw new CommandError(`version ${release.version} of ${name} has no value at ${pathText(path)}${remedy}`);
    }
    if (context.flags.boolean("raw")) {
      if (typeof value !== "string") throw badArguments("--raw requires the path of a string");
      // The output usually goes to a file, where the placeholder would pass for the secret.
      if (value === masked && secretFormat === "masked") throw badArguments("--raw requires --reveal for a secret");
      return context.out.write(value);
    }
    const heading = text === undefined ? `# version ${release.version}\n` : "";
    await print(context, value, () => (typeof value === "string" ? `${value}\n` : heading + formatYaml(value)));
  },
});

const diff = configCommand({
  name: "config diff",
  usage: "<name> [file]",
  uses: { declaredIn: ["config-releases"], isReadOnly: true },
  summary: "Compares a file, a version or another environment with the stable release",
  details:
    "[file] is JSON or YAML; - reads stdin. A file is also validated as config publish would, and the exit status is 3 " +
    "if it would be rejected. Lines with - show the stable release, and lines with + the other side. Secrets are " +
    "masked.\n\nExample: quorate --context production config diff releases/shop --source-context staging",
  maxArguments: 2,
  flags: [
    flag.integer("from", "Version to compare with; by default the stable release"),
    flag.integer("to", "Version to compare, instead of a file"),
    ...sourceFlags,
    secretFlag,
    plainTextFlag,
    restoreSecretsFlag,
    keysFlag,
  ],
  async run(context, name) {
    const [, path] = context.args;
    const [from, to] = [readCount(context, "from"), readCount(context, "to")];
    const source = await openSource(context, name);
    if ([path, to, source].filter((side) => side !== undefined).length !== 1) {
      throw badArguments(`config diff requires either a file, --to, or ${sourceChoices}`);
    }
    const target = source ?? to ?? (await readDocument(context, path!));
    const releases = new ConfigReleases(await context.client(), name, { encryptionKeys: readKeys(context) });
    const paths = {
      secrets: readPaths(context, "secret"),
      plainText: readPaths(context, "plain-text"),
      restoreSecrets: readPaths(context, "restore-secrets"),
    };
    if (target instanceof ConfigReleases) {
      if (Object.values(paths).flat().length > 0)
        throw badArguments("--secret, --plain-text and --restore-secrets do not apply to a comparison of environments");
      const version = readCount(context, "source-version");
      return printDiff(context, await releases.diff(target, { from, version, ...context.callOptions }));
    }
    const result = await releases.diff(target, { from, ...paths, ...context.callOptions });
    if (result.baseVersion === 0 && from === undefined)
      context.warn(`Warning: ${name} has no stable release; check the name`);
    await printDiff(context, result, to === undefined);
  },
});

const history = configCommand({
  name: "config history",
  usage: "<name>",
  uses: { declaredIn: ["config-releases"], isReadOnly: true },
  summary: "Lists the releases of a configuration, newest first",
  details:
    "The author is the user that the server has recorded, followed by any --author. It is marked as stated if only " +
    "the publisher says so: on etcd, while auth is disabled, and after a compaction.",
  flags: [flag.integer("limit", "Maximum number of releases; 0 for all", "20")],
  async run(context, name) {
    const limit = readCount(context, "limit") ?? Number(context.flags.integer("limit"));
    const releases = new ConfigReleases(await context.client(), name, { encryptionKeys: [] });
    const entries = await releases.history({ ...(limit === 0 ? {} : { limit }), ...context.callOptions });
    if (entries.length === 0) throw notFound(name);
    await print(context, entries, () => historyText(entries));
  },
});

const status = configCommand({
  name: "config status",
  usage: "<name>",
  uses: { declaredIn: ["config-releases"], isReadOnly: true },
  summary: "Shows the rollout of a configuration and the state of each instance",
  details: "If a rollout is unfinished, prints the command that finishes it. In JSON, that is the field next.",
  async run(context, name) {
    const state = await new ConfigReleases(await context.client(), name, { encryptionKeys: [] }).status(
      context.callOptions,
    );
    if (state.stable === undefined && state.rollout === undefined && state.instances.length === 0) throw notFound(name);
    const next = state.rollout === undefined ? undefined : suggestCommand(context, "finish", name);
    await print(context, { ...state, next }, () => statusText(state, next));
  },
});

export const inspectCommands: readonly Command[] = [list, get, diff, history, status];
