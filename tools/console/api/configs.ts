// API routes for configuration releases. The console has no encryption keys, so it never sees a stored secret.

import { z } from "zod";
import {
  ConfigReleases,
  type ConfigTree,
  describeAuthor,
  findForeignKey,
  listConfigs,
  type PublishResult,
  parseConfigDocument,
  type ReleaseInfo,
} from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { nonEmptyString, validate } from "../http/validate.ts";
import { findSharedPrefix } from "../keys/shared-prefix.ts";
import { maxYamlLength } from "../keys/yaml-value.ts";
import { type ConfigSummary, scanConfigs } from "../live/config-scan.ts";
import type {
  ConfigDetail,
  ConfigDiff,
  ConfigList,
  ConfigRow,
  Preview,
  ReleaseRow,
  ReleaseValues,
} from "../shared/configs.ts";

const timeout = "10s";
/** How long a request waits for the instances to accept a change. It continues if the browser disconnects. */
const rolloutTimeout = "1m";
const maxHistoryRows = 100;

const version = z.int().min(0);
const queryVersion = z
  .string()
  .regex(/^\d{1,10}$/, "expected a version")
  .transform(Number);
const named = z.object({ name: nonEmptyString });
const previewSchema = named.extend({
  text: z.string().max(1024 * 1024),
  baseVersion: version,
  plainText: z.array(nonEmptyString).optional(),
  create: z.boolean().default(false),
});
const publishSchema = previewSchema.extend({
  latestVersion: version.default(0),
  mayShareWithPlainKeys: z.boolean().default(false),
  message: z.string(),
  canary: z
    .union([
      z.strictObject({ instances: z.array(nonEmptyString) }),
      z.strictObject({ labels: z.record(z.string(), z.string()) }),
      z.strictObject({ percent: z.number() }),
    ])
    .optional(),
});
const promoteSchema = named.extend({ version });
const rollbackSchema = named.extend({
  message: z.string(),
  baseVersion: version,
  target: z.union([z.strictObject({ to: version }), z.strictObject({ version })]),
  secrets: z.enum(["keep", "restore"]).optional(),
});

export const configRoutes: readonly Route[] = [
  { method: "GET", path: "/configs", read: list },
  {
    method: "GET",
    path: "/configs/detail",
    async read(context): Promise<ConfigDetail> {
      const releases = open(context, readQuery(context, named).name);
      const options = { timeout, signal: context.signal } as const;
      const [{ stable, rollout, instances }, history] = await Promise.all([
        releases.status(options),
        releases.history({ ...options, limit: maxHistoryRows + 1 }),
      ]);
      return {
        stable: stable && rowOf(stable),
        rollout: rollout && { ...rollout, release: rowOf(rollout.release) },
        instances,
        history: history.slice(0, maxHistoryRows).map(rowOf),
        isHistoryTruncated: history.length > maxHistoryRows,
      };
    },
  },
  {
    method: "GET",
    path: "/configs/values",
    async read(context): Promise<ReleaseValues> {
      const { name, version } = readQuery(context, named.extend({ version: queryVersion }));
      const release = await open(context, name).get({ version, timeout, signal: context.signal });
      if (release === undefined) throw new ApiError("NOT_FOUND", `${name} has no version ${version}`);
      return { text: JSON.stringify(release.values, null, 2) };
    },
  },
  {
    method: "GET",
    path: "/configs/diff",
    read(context): Promise<ConfigDiff> {
      const { name, from, to } = readQuery(context, named.extend({ from: queryVersion, to: queryVersion }));
      return open(context, name).diff(to, { from, timeout, signal: context.signal });
    },
  },
  {
    method: "POST",
    path: "/configs/preview",
    // A read-only console never parses documents.
    isForWriters: true,
    async read(context): Promise<Preview> {
      const { client, body, signal } = context;
      const { name, text, baseVersion: from, plainText, create } = validate(previewSchema, body);
      const { releases, isNew } = await openToWrite(context, name, create);
      const diff = await releases.diff(await parse(text), { from, plainText, timeout, signal });
      return { ...diff, sharedPrefix: isNew ? await findSharedPrefix(client, name, signal) : undefined };
    },
  },
  {
    method: "POST",
    path: "/configs/publish",
    async write(context) {
      const { name, text, mayShareWithPlainKeys, latestVersion: _, ...options } = validate(publishSchema, context.body);
      const values = await parse(text);
      const { releases, isNew } = await openToWrite(context, name, options.create);
      if (isNew && options.create && !mayShareWithPlainKeys) await checkOwnPrefix(context, name);
      const wait = { wait: true, autoPromote: false, timeout: rolloutTimeout } as const;
      return unlessRolledBack(await releases.publish(values, { ...options, ...wait }));
    },
    findOutcome: findPublished,
  },
  {
    method: "POST",
    path: "/configs/promote",
    async write(context) {
      const { name, ...options } = validate(promoteSchema, context.body);
      const { releases } = await openToWrite(context, name);
      return unlessRolledBack(await releases.promote({ ...options, wait: true, timeout: rolloutTimeout }));
    },
    async findOutcome(context) {
      const { name, version } = validate(promoteSchema, context.body);
      const [found] = await findReleases(context, name, (one) => one.version === version && one.state !== "canary");
      return found && unlessRolledBack(found);
    },
  },
  {
    method: "POST",
    path: "/configs/rollback",
    async write(context) {
      const { name, message, baseVersion, target, secrets } = validate(rollbackSchema, context.body);
      // A canary is withdrawn by its own version. Anything else replaces the stable release that the user saw.
      const decision = {
        keepSecrets: secrets === "keep" ? ["*"] : [],
        restoreSecrets: secrets === "restore" ? ["*"] : [],
      };
      const options = { version: baseVersion, ...target, ...decision, message: message || undefined };
      const { releases } = await openToWrite(context, name);
      return unlessRejected(await releases.rollback({ ...options, wait: true, timeout: rolloutTimeout }));
    },
    async findOutcome(context) {
      const { name, baseVersion, target } = validate(rollbackSchema, context.body);
      const [found] = await findReleases(context, name, ({ version, state, restores }) =>
        "to" in target
          ? version > baseVersion && restores === target.to
          : version === target.version && state === "rolledBack",
      );
      return found;
    },
  },
];

/** Returns what has become of the releases that `isWanted` selects, newest first. */
async function findReleases(
  context: RequestContext,
  name: string,
  isWanted: (release: ReleaseInfo) => boolean,
): Promise<readonly PublishResult[]> {
  const history = await open(context, name).history({ limit: maxHistoryRows, timeout, signal: context.signal });
  const stableVersion = history.find(({ state }) => state === "released")?.version ?? 0;
  return history.filter(isWanted).map(({ state, version, reason }) => ({ state, version, stableVersion, reason }));
}

/** Looks for a release with the request's values, among those that the user had not seen. */
async function findPublished(context: RequestContext): Promise<PublishResult | undefined> {
  const { name, text, plainText, message, canary, baseVersion, latestVersion } = validate(publishSchema, context.body);
  const values = await parse(text);
  const isCandidate = (one: ReleaseInfo): boolean =>
    one.version > Math.max(baseVersion, latestVersion) &&
    one.message === message &&
    (canary !== undefined || one.state !== "canary");
  for (const found of await findReleases(context, name, isCandidate)) {
    const options = { from: found.version, plainText, timeout, signal: context.signal } as const;
    if ((await open(context, name).diff(values, options)).differences.length === 0) return unlessRolledBack(found);
  }
  return undefined;
}

function unlessRolledBack(result: PublishResult): PublishResult {
  if (result.state !== "rolledBack") return unlessRejected(result);
  throw new ApiError("CONFLICT", `version ${result.version} was rolled back: ${result.reason}`, result);
}

function unlessRejected(result: PublishResult): PublishResult {
  if (result.rejection === undefined) return result;
  throw new ApiError("CONFLICT", `version ${result.stableVersion} is stable, but ${result.rejection}`, result);
}

/** Keys in the environment of the process are not used, because every user of the console could then act with them. */
const open = ({ client, user }: RequestContext, name: string): ConfigReleases =>
  new ConfigReleases(client, name, { author: user ?? "console", encryptionKeys: [] });

/**
 * A rollout continues without the browser, so it cannot take the request's signal. This read waits for the cluster in its
 * place. Otherwise a write would go out when an outage ends, long after the user has left.
 */
async function openToWrite(
  context: RequestContext,
  name: string,
  mustBeNew = false,
): Promise<{ readonly releases: ConfigReleases; readonly isNew: boolean }> {
  const { client, signal } = context;
  const releases = open(context, name);
  const [newest] = await releases.history({ limit: 1, timeout, signal });
  const isNew = newest === undefined;
  if (mustBeNew && !isNew) {
    throw new ApiError("CONFLICT", `failed to create ${name}: it exists; choose another name, or publish on its page`);
  }
  if (isNew) await checkNewName(client, name, signal);
  signal.throwIfAborted();
  return { releases, isNew };
}

/** An application that reads plain keys, or the registry, would take the records of the releases for its own. */
async function checkNewName(client: Client, name: string, signal: AbortSignal): Promise<void> {
  const refusal = (cause: string): ApiError =>
    new ApiError("INVALID", `failed to create ${name}: ${cause}; choose an unused name, such as releases/shop`);
  const { servicePrefix } = client;
  if (servicePrefix !== "" && `${name}/`.startsWith(servicePrefix)) {
    throw refusal(`the keys under ${servicePrefix} belong to the service registry`);
  }
  const key = await findForeignKey(client, name, { timeout, signal });
  if (key !== undefined) throw refusal(`its records would be mixed with plain keys, such as ${key.slice(0, 200)}`);
}

/** Plain keys may have been written since the preview. */
async function checkOwnPrefix({ client, signal }: RequestContext, name: string): Promise<void> {
  const shared = await findSharedPrefix(client, name, signal);
  if (shared === undefined) return;
  const remedy = "go back, and review the changes again";
  throw new ApiError("CONFLICT", `failed to create ${name}: ${shared.prefix} may hold plain keys; ${remedy}`);
}

const readQuery = <T>({ query }: RequestContext, schema: z.ZodType<T>): T =>
  validate(schema, Object.fromEntries(query));

async function list({ client, user, query, signal }: RequestContext): Promise<ConfigList> {
  const prefix = query.get("prefix") ?? "";
  try {
    return { configs: (await listConfigs(client, { prefix, timeout, signal })).map(toConfigRow), isPartial: false };
  } catch (error) {
    if (!isDenied(error) || user === undefined) throw error;
  }
  return { configs: (await scanConfigs(client, user, prefix, signal)).map(toConfigRow), isPartial: true };
}

const toConfigRow = ({ name, stable, canary }: ConfigSummary): ConfigRow => ({
  name,
  stable: stable && rowOf(stable),
  canary: canary && rowOf(canary),
});

/** `toJSON` returns `null` for a malformed time. */
const rowOf = ({ publishedAt, user, isUserVerified, ...release }: ReleaseInfo): ReleaseRow => ({
  ...release,
  author: describeAuthor({ user, isUserVerified }, release.author),
  time: publishedAt.toJSON() ?? "",
});

function parse(text: string): Promise<ConfigTree> {
  if (text.length > maxYamlLength) {
    try {
      JSON.parse(text);
    } catch {
      const remedy = "use JSON, or run quorate config publish";
      throw new ApiError(
        "TOO_LARGE",
        `failed to parse values: YAML is limited to ${maxYamlLength} characters; ${remedy}`,
      );
    }
  }
  return parseConfigDocument(text);
}
