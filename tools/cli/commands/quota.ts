// `quota set|list|remove|export|import` and `rate-limit set|list|remove`.

import { parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import type { QuotaListResponse } from "../../../proto/gen/quoratepb/quota.ts";
import { maxPrefixBytes, maxQuotas } from "../../../server/core/state/quota/quota-table.ts";
import { size } from "../../diagnostics/finding.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { callExtension } from "../client/extension-call.ts";
import { prefixText, quotaMethods } from "../client/quota-calls.ts";
import { toBytes } from "../client/raw-text.ts";
import { readText } from "../client/read-input.ts";
import { flag } from "../flag.ts";
import { lines, print, table } from "../printers/report.ts";

/** The JSON forms, as listed and exported. A limit of 0 means none. */
interface QuotaLimits {
  readonly prefix: string;
  readonly maxKeys: number;
  readonly maxBytes: number;
}
interface UserLimits {
  /** Empty for the default. */
  readonly user: string;
  readonly requestsPerSecond: number;
  readonly writeBytesPerSecond: number;
}

const feature = "quotas and rate limits";
const countPollMs = 200;

const list = (context: CommandContext): Promise<QuotaListResponse> =>
  callExtension(context, feature, quotaMethods.quotaList, {});

const quotasOf = ({ quotas }: QuotaListResponse) =>
  quotas.map(({ prefix, maxKeys, maxBytes, keys, bytes, isCounting }) => ({
    prefix: prefixText(prefix),
    maxKeys: Number(maxKeys),
    maxBytes: Number(maxBytes),
    keys: Number(keys),
    bytes: Number(bytes),
    isCounting,
  }));

const rateLimitsOf = ({ rateLimits }: QuotaListResponse): UserLimits[] =>
  rateLimits.map(({ user, requestsPerSecond, writeBytesPerSecond }) => ({
    user,
    requestsPerSecond: Number(requestsPerSecond),
    writeBytesPerSecond: Number(writeBytesPerSecond),
  }));

/** Returns whether the prefix had a quota. */
async function setQuota(context: CommandContext, { prefix, maxKeys, maxBytes }: QuotaLimits): Promise<boolean> {
  const request = { prefix: toBytes(prefix), maxKeys: BigInt(maxKeys), maxBytes: BigInt(maxBytes) };
  return (await callExtension(context, feature, quotaMethods.quotaSet, request)).existed;
}

/** Returns whether the user had a limit. */
async function setRateLimit(context: CommandContext, limits: UserLimits): Promise<boolean> {
  const { existed, warning } = await callExtension(context, feature, quotaMethods.rateLimitSet, {
    user: limits.user,
    requestsPerSecond: BigInt(limits.requestsPerSecond),
    writeBytesPerSecond: BigInt(limits.writeBytesPerSecond),
  });
  if (warning !== "") context.warn(`Warning: the rate limit has no effect yet: ${warning}`);
  return existed;
}

/** Waits until the quotas of `prefixes` are enforced, and returns them. The count continues if this is interrupted. */
async function waitForCount(context: CommandContext, prefixes: readonly string[]) {
  for (let polls = 0; ; polls++) {
    const quotas = quotasOf(await list(context)).filter(({ prefix }) => prefixes.includes(prefix));
    const counting = quotas.find(({ isCounting }) => isCounting);
    if (counting === undefined) return quotas;
    if (polls % 10 === 1) context.warn(`Counting the keys under ${JSON.stringify(counting.prefix)}: ${counting.keys}`);
    await sleep(systemClock, countPollMs);
  }
}

const limitText = (limit: number, format: (value: number) => string = String): string =>
  limit === 0 ? "none" : format(limit);

function quotaTable(quotas: ReturnType<typeof quotasOf>): string {
  const rows = quotas.map(({ prefix, keys, maxKeys, bytes, maxBytes, isCounting }) => {
    const used = Math.max(maxKeys && keys / maxKeys, maxBytes && bytes / maxBytes);
    const status = isCounting ? "counting" : `${Math.floor(used * 100)}%`;
    return [prefix || '""', keys, limitText(maxKeys), size(bytes), limitText(maxBytes, size), status];
  });
  return rows.length === 0 ? "No quotas.\n" : table(["Prefix", "Keys", "Max Keys", "Size", "Max Size", "Used"], rows);
}

function rateLimitTable(limits: readonly UserLimits[]): string {
  const rows = limits.map(({ user, requestsPerSecond, writeBytesPerSecond }) => [
    user || "(default)",
    limitText(requestsPerSecond),
    limitText(writeBytesPerSecond, size),
  ]);
  return rows.length === 0 ? "No rate limits.\n" : table(["User", "Requests/s", "Written/s"], rows);
}

const sizeFlag = ({ flags }: CommandContext, name: string): number | undefined =>
  flags.isSet(name) ? flags.sizeBytes(name) : undefined;

function countFlag({ flags }: CommandContext, name: string): number | undefined {
  if (!flags.isSet(name)) return undefined;
  const count = Number(flags.integer(name));
  if (isLimit(count)) return count;
  throw badArguments(`invalid --${name} ${flags.string(name)}: expected a positive integer, or 0 for no limit`);
}

const isLimit = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;

/** Returns the user that a `rate-limit` command names, which is empty for the default. */
function userOf({ args, flags }: CommandContext): string {
  const isDefault = flags.boolean("default");
  if (args.length !== (isDefault ? 0 : 1) || args[0] === "") throw badArguments("expected one user name, or --default");
  return args[0] ?? "";
}

/** A limit under a mistaken name would leave the intended user unlimited. */
async function checkUserExists(context: CommandContext, user: string): Promise<void> {
  const { auth } = await context.client();
  if (user === "" || !(await auth.status()).isEnabled) return;
  const { users: names } = await auth.users.list();
  if (names.includes(user)) return;
  // The user of an application is named with its namespace.
  const similar = names.filter((name) => name.endsWith(`/${user}`));
  const remedy = similar.length > 0 ? `use its full name: ${similar.join(" or ")}` : "see `quorate user list`";
  throw new CommandError(`failed to set the rate limit: user ${JSON.stringify(user)} does not exist; ${remedy}`);
}

/** Validates the whole file, so that an invalid one changes nothing. */
function parseExport(text: string): { readonly quotas: QuotaLimits[]; readonly rateLimits: UserLimits[] } {
  const invalid = (cause: string): CommandError =>
    new CommandError(`failed to import: ${cause}; expected the output of \`quota export\``, exitStatus.invalidInput);
  let parsed: { readonly [section: string]: unknown } | null;
  try {
    parsed = parseLimitedJson(text) as typeof parsed;
  } catch (error) {
    throw invalid((error as Error).message);
  }
  const entriesOf = <Entry>(section: string, name: keyof Entry & string, limits: readonly (keyof Entry)[]): Entry[] => {
    const entries = parsed?.[section];
    if (!Array.isArray(entries)) throw invalid(`"${section}" is not an array`);
    for (const [index, entry] of entries.entries()) {
      if (typeof entry?.[name] !== "string" || !limits.every((limit) => isLimit(entry[limit])))
        throw invalid(`${section}[${index}] needs the string "${name}" and the integers ${limits.join(" and ")}`);
    }
    return entries;
  };
  return {
    quotas: entriesOf<QuotaLimits>("quotas", "prefix", ["maxKeys", "maxBytes"]),
    rateLimits: entriesOf<UserLimits>("rateLimits", "user", ["requestsPerSecond", "writeBytesPerSecond"]),
  };
}

/** The member would reject only the quota that exceeds a limit, after it has set the earlier ones. */
async function checkQuotasFit(context: CommandContext, quotas: readonly QuotaLimits[]): Promise<void> {
  const added = quotas.filter(({ maxKeys, maxBytes }) => maxKeys > 0 || maxBytes > 0);
  const prefixes = new Set([...quotasOf(await list(context)), ...added].map(({ prefix }) => prefix));
  if (prefixes.size <= maxQuotas && added.every(({ prefix }) => toBytes(prefix).length <= maxPrefixBytes)) return;
  const cause = `a cluster has at most ${maxQuotas} quotas, with prefixes of at most ${maxPrefixBytes} bytes`;
  throw new CommandError(`failed to import: ${cause}`, exitStatus.invalidInput);
}

const defaultFlag = flag.boolean("default", "Select the limit of each user that has none of its own");

export const commands: readonly Command[] = [
  {
    name: "quota set",
    usage: "<prefix>",
    summary: "Limits the number and size of the keys under a prefix",
    details:
      "A limit that you omit stays as it is. Waits until the existing keys are counted, from when on the quota " +
      "is enforced. Writes that do not increase the usage always pass.",
    flags: [
      flag.size("max-bytes", "Maximum total size of keys and current values, such as 100MiB; 0 for no limit"),
      flag.integer("max-keys", "Maximum number of keys; 0 for no limit"),
    ],
    async run(context) {
      const prefix = context.onlyArgument("quota set takes one prefix");
      const [maxKeys, maxBytes] = [countFlag(context, "max-keys"), sizeFlag(context, "max-bytes")];
      if (maxKeys === undefined && maxBytes === undefined) throw badArguments("set --max-bytes or --max-keys");
      const current = quotasOf(await list(context)).find((quota) => quota.prefix === prefix);
      const limits = {
        prefix,
        maxKeys: maxKeys ?? current?.maxKeys ?? 0,
        maxBytes: maxBytes ?? current?.maxBytes ?? 0,
      };
      if (limits.maxKeys === 0 && limits.maxBytes === 0)
        throw badArguments("a quota needs --max-bytes or --max-keys above 0; to delete it, use `quota delete`");
      await setQuota(context, limits);
      const quotas = await waitForCount(context, [prefix]);
      await print(context, { quotas }, () => quotaTable(quotas));
    },
  },
  {
    name: "quota list",
    summary: "Lists the prefix quotas and their usage",
    async run(context) {
      context.expectAtMost(0, "quota list takes no arguments");
      const quotas = quotasOf(await list(context));
      await print(context, { quotas }, () => quotaTable(quotas));
    },
  },
  {
    name: "quota delete",
    usage: "<prefix>",
    summary: "Deletes the quota of a prefix",
    async run(context) {
      const prefix = context.onlyArgument("quota delete takes one prefix");
      const name = JSON.stringify(prefix);
      if (!(await setQuota(context, { prefix, maxKeys: 0, maxBytes: 0 })))
        throw new CommandError(`failed to delete the quota: prefix ${name} has none; see \`quota list\``);
      await print(context, { deleted: prefix }, () => lines([`Deleted the quota of ${name}.`]));
    },
  },
  {
    name: "quota export",
    summary: "Prints all quotas and rate limits as JSON",
    isExperimental: true,
    details: "Run this as root, and apply its output to another cluster with `quota import`.",
    async run(context) {
      context.expectAtMost(0, "quota export takes no arguments");
      const response = await list(context);
      if (response.isFiltered) throw new CommandError("failed to export the quotas: the root role is required");
      const quotas = quotasOf(response).map(({ prefix, maxKeys, maxBytes }) => ({ prefix, maxKeys, maxBytes }));
      await context.out.write(`${JSON.stringify({ quotas, rateLimits: rateLimitsOf(response) }, null, 2)}\n`);
    },
  },
  {
    name: "quota import",
    usage: "[file]",
    summary: "Sets the quotas and rate limits in the output of `quota export`",
    isExperimental: true,
    details: "Reads standard input if no file is given. Keeps other quotas and limits. It is safe to repeat.",
    async run(context) {
      context.expectAtMost(1, "quota import takes one file");
      const [file = "-"] = context.args;
      const { quotas, rateLimits } = parseExport(await readText(context.io.input, file));
      await checkQuotasFit(context, quotas);
      for (const quota of quotas) await setQuota(context, quota);
      for (const limits of rateLimits) await setRateLimit(context, limits);
      const prefixes = quotas.map(({ prefix }) => prefix);
      await waitForCount(context, prefixes);
      const counts = { quotas: quotas.length, rateLimits: rateLimits.length };
      await print(context, counts, () => `Imported quotas: ${counts.quotas}, rate limits: ${counts.rateLimits}.\n`);
    },
  },
  {
    name: "rate-limit set",
    usage: "<user>",
    summary: "Limits the request rate and write rate of a user",
    details:
      "Each member enforces the limit separately. Keepalives, logins, watches and users with the root role are " +
      "never limited. A limit that you omit stays as it is. Requires auth to be enabled.",
    flags: [
      flag.integer("requests-per-second", "Maximum requests per second and member; 0 for no limit"),
      flag.size("write-bytes-per-second", "Maximum bytes written per second and member, such as 1MiB; 0 for no limit"),
      defaultFlag,
    ],
    async run(context) {
      const user = userOf(context);
      const requestsPerSecond = countFlag(context, "requests-per-second");
      const writeBytesPerSecond = sizeFlag(context, "write-bytes-per-second");
      if (requestsPerSecond === undefined && writeBytesPerSecond === undefined)
        throw badArguments("set --requests-per-second or --write-bytes-per-second");
      await checkUserExists(context, user);
      const current = rateLimitsOf(await list(context)).find((limit) => limit.user === user);
      const limits = {
        user,
        requestsPerSecond: requestsPerSecond ?? current?.requestsPerSecond ?? 0,
        writeBytesPerSecond: writeBytesPerSecond ?? current?.writeBytesPerSecond ?? 0,
      };
      if (limits.requestsPerSecond === 0 && limits.writeBytesPerSecond === 0)
        throw badArguments("a rate limit needs a rate above 0; to delete it, use `rate-limit delete`");
      await setRateLimit(context, limits);
      await print(context, { rateLimits: [limits] }, () => rateLimitTable([limits]));
    },
  },
  {
    name: "rate-limit list",
    summary: "Lists the rate limits",
    async run(context) {
      context.expectAtMost(0, "rate-limit list takes no arguments");
      const rateLimits = rateLimitsOf(await list(context));
      await print(context, { rateLimits }, () => rateLimitTable(rateLimits));
    },
  },
  {
    name: "rate-limit delete",
    usage: "<user>",
    summary: "Deletes the rate limit of a user",
    flags: [defaultFlag],
    async run(context) {
      const user = userOf(context);
      const name = user === "" ? "the default rate limit" : `the rate limit of ${JSON.stringify(user)}`;
      if (!(await setRateLimit(context, { user, requestsPerSecond: 0, writeBytesPerSecond: 0 })))
        throw new CommandError(`failed to delete ${name}: it is not set; see \`rate-limit list\``);
      await print(context, { deleted: user }, () => lines([`Deleted ${name}.`]));
    },
  },
];
