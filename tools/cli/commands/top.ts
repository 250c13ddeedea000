// `top`: the largest prefixes, the busiest clients, and what each user holds.

import { type ByteString, byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { groupOf, PrefixGroups } from "../../../lib/collections/prefix-groups.ts";
import type { TopClientsResponse } from "../../../proto/gen/quoratepb/quota.ts";
import { isDenied, nextPageLimit, readFittingPage, rpcMethods } from "../../../sdk/for-recipes.ts";
import { bytesCodec } from "../../../sdk/index.ts";
import { rangeOf, spanOf } from "../../console/keys/key-span.ts";
import { hasCode } from "../../diagnostics/client-errors.ts";
import { size } from "../../diagnostics/finding.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { prefixText, quotaMethods } from "../client/quota-calls.ts";
import { toBytes } from "../client/raw-text.ts";
import { flag } from "../flag.ts";
import { print, table } from "../printers/report.ts";

interface Query {
  readonly prefix: ByteString;
  readonly depth: number;
  readonly limit: number;
  readonly sort: "bytes" | "count";
}

/** The sizes of some keys, and the key at which the scan continues; empty at the end. */
interface Page {
  readonly groups: readonly { readonly prefix: ByteString; readonly keys: number; readonly bytes: number }[];
  readonly next: ByteString;
}

const firstPageKeys = 16;

async function serverPage(context: CommandContext, { prefix, depth }: Query, from: ByteString): Promise<Page> {
  const page = await context.call(quotaMethods.topPrefixes, { prefix: bytesOf(prefix), depth, from: bytesOf(from) });
  const groups = page.groups.map((group) => ({
    prefix: byteStringFrom(group.prefix),
    keys: Number(group.keys),
    bytes: Number(group.bytes),
  }));
  return { groups, next: byteStringFrom(page.next) };
}

/** Returns a page reader for etcd, which has no TopPrefixes. */
function clientPages(context: CommandContext, { prefix, depth }: Query): (from: ByteString) => Promise<Page> {
  let pageKeys = firstPageKeys;
  return async (from) => {
    const range = rangeOf({ from: from || prefix, to: endOfPrefix(prefix) });
    const options = { ...context.callOptions, serializable: true, codec: bytesCodec };
    const { kv } = await context.client();
    const { page, limit } = await readFittingPage(pageKeys, (limit) => kv.list(range, { ...options, limit }));
    const { items, more } = page;
    const groups = items.map(({ keyBytes: key, value }) => ({
      prefix: groupOf(byteStringFrom(key), prefix, depth),
      keys: 1,
      bytes: key.length + value.length,
    }));
    const pageBytes = groups.reduce((sum, { bytes }) => sum + bytes, 0);
    pageKeys = nextPageLimit(limit, pageBytes);
    const last = items.at(-1);
    return { groups, next: more && last !== undefined ? `${byteStringFrom(last.keyBytes)}\0` : "" };
  };
}

async function largestPrefixes(context: CommandContext, query: Query) {
  const by = query.sort === "bytes" ? "bytes" : "keys";
  const groups = new PrefixGroups();
  const total = { keys: 0, bytes: 0 };
  let readPage = (from: ByteString): Promise<Page> => serverPage(context, query, from);
  let page = await readPage("").catch((error: unknown) => {
    if (isDenied(error)) {
      const cause = "read permission on the whole prefix is required; name a prefix that you can read";
      throw new CommandError(`failed to measure ${JSON.stringify(prefixText(bytesOf(query.prefix)))}: ${cause}`);
    }
    if (!hasCode(error, "UNIMPLEMENTED")) throw error;
    context.warn("The server cannot measure prefixes, so all keys and values under the prefix are downloaded.");
    readPage = clientPages(context, query);
    return readPage("");
  });
  const progress = context.progressBar("Measuring keys");
  const totalKeys = page.next !== "" && "isTTY" in context.io.errors ? await countKeys(context, query.prefix) : 0;
  try {
    for (; ; page = await readPage(page.next)) {
      for (const { prefix, keys, bytes } of page.groups) {
        groups.add(prefix, keys, bytes);
        total.keys += keys;
        total.bytes += bytes;
      }
      if (page.next === "") break;
      groups.prune(query.limit, by, page.next);
      progress.update(total.keys / Math.max(1, totalKeys), `${total.keys} keys`);
    }
  } finally {
    progress.clear();
  }
  const prefixes = groups
    .largest(query.limit, by)
    .map((group) => ({ ...group, prefix: prefixText(bytesOf(group.prefix)) }));
  return { total, prefixes };
}

async function countKeys(context: CommandContext, prefix: ByteString): Promise<number> {
  return (await context.client()).kv.count(rangeOf(spanOf(prefix)), { ...context.callOptions, serializable: true });
}

/** Queries every member. `missingMembers` names those that did not respond. */
async function queryMembers(context: CommandContext) {
  // The configured endpoint may be reachable under an address that its member does not advertise.
  const first = await context.call(quotaMethods.topClients, {});
  const { members } = await context.call(rpcMethods.cluster.memberList, { linearizable: false });
  const responses: TopClientsResponse[] = [first];
  const missingMembers: string[] = [];
  for (const { ID, name, clientURLs } of members) {
    if (ID === first.header?.memberId || clientURLs.length === 0) continue;
    try {
      const response = await (await context.connect(clientURLs)).raw.call(
        quotaMethods.topClients,
        {},
        context.callOptions,
      );
      if (response.header?.memberId !== ID) throw new CommandError("its client URL leads to another member");
      responses.push(response);
    } catch (error) {
      missingMembers.push(name);
      context.warn(`Failed to get the clients of member ${name}: ${(error as Error).message}`);
    }
  }
  return { responses, missingMembers };
}

const rateNames = ["requestsPerSecond", "writesPerSecond", "writeBytesPerSecond", "rateLimitedPerSecond"] as const;
type ClientRates = { user: string; address: string } & { [Name in (typeof rateNames)[number]]: number };

/** Sums each client's rates over all members. */
function busiestClients(responses: readonly TopClientsResponse[], { limit, sort }: Query): ClientRates[] {
  const byClient = new Map<string, ClientRates>();
  for (const { clients, windowMs } of responses) {
    const seconds = Math.max(1, Number(windowMs) / 1000);
    for (const { user, address, requests, writes, writeBytes, rateLimited } of clients) {
      const known = byClient.get(`${address} ${user}`);
      byClient.set(`${address} ${user}`, {
        user,
        address,
        requestsPerSecond: (known?.requestsPerSecond ?? 0) + Number(requests) / seconds,
        writesPerSecond: (known?.writesPerSecond ?? 0) + Number(writes) / seconds,
        writeBytesPerSecond: (known?.writeBytesPerSecond ?? 0) + Number(writeBytes) / seconds,
        rateLimitedPerSecond: (known?.rateLimitedPerSecond ?? 0) + Number(rateLimited) / seconds,
      });
    }
  }
  const byBytes = (a: ClientRates, b: ClientRates): number => b.writeBytesPerSecond - a.writeBytesPerSecond;
  const busiest = [...byClient.values()]
    .sort((a, b) => (sort === "bytes" && byBytes(a, b)) || b.requestsPerSecond - a.requestsPerSecond)
    .slice(0, limit);
  for (const client of busiest) for (const name of rateNames) client[name] = Math.round(client[name] * 100) / 100;
  return busiest;
}

interface UserResources {
  readonly user: string;
  readonly connections: number;
  readonly watchers: number;
  readonly waiters: number;
  readonly leases: number;
  readonly bufferedBytes: number;
  /** The resources of which the user has exhausted its share on any member. */
  readonly exhausted: readonly string[];
}

/** Sums each user's resources over all members. Users that have exhausted a share come first. */
function largestUsers(responses: readonly TopClientsResponse[], { limit }: Query): UserResources[] {
  const byUser = new Map<string, UserResources>();
  for (const held of responses.flatMap(({ users }) => users)) {
    const known = byUser.get(held.user);
    byUser.set(held.user, {
      user: held.user,
      connections: (known?.connections ?? 0) + Number(held.connections),
      watchers: (known?.watchers ?? 0) + Number(held.watchers),
      waiters: (known?.waiters ?? 0) + Number(held.waiters),
      // Every member has all leases.
      leases: Math.max(known?.leases ?? 0, Number(held.leases)),
      bufferedBytes: (known?.bufferedBytes ?? 0) + Number(held.bufferedBytes),
      exhausted: [...new Set([...(known?.exhausted ?? []), ...held.exhausted])],
    });
  }
  return [...byUser.values()]
    .sort((a, b) => b.exhausted.length - a.exhausted.length || b.connections - a.connections)
    .slice(0, limit);
}

function prefixTable({ total, prefixes }: Awaited<ReturnType<typeof largestPrefixes>>): string {
  const rows = prefixes.map(({ prefix, keys, bytes }) => [
    prefix || "(no prefix)",
    keys,
    size(bytes),
    `${Math.round((bytes / total.bytes) * 100)}%`,
  ]);
  const title = `Largest prefixes, of ${total.keys} keys and ${size(total.bytes)} without history:\n`;
  return rows.length === 0 ? "No keys.\n" : title + table(["Prefix", "Keys", "Size", "Share"], rows);
}

function clientTable(clients: readonly ClientRates[]): string {
  const rows = clients.map((client) => [
    client.user || "(anonymous)",
    client.address,
    client.requestsPerSecond,
    client.writesPerSecond,
    size(client.writeBytesPerSecond),
    client.rateLimitedPerSecond,
  ]);
  const headings = ["User", "Address", "Requests/s", "Writes/s", "Written/s", "Rate Limited/s"];
  return rows.length === 0 ? "No recent clients.\n" : `Busiest clients in the last minute:\n${table(headings, rows)}`;
}

function userTable(users: readonly UserResources[]): string {
  const rows = users.map((held) => [
    held.user || "(anonymous)",
    held.connections,
    held.watchers,
    held.waiters,
    held.leases,
    size(held.bufferedBytes),
    held.exhausted.join(", "),
  ]);
  const headings = ["User", "Connections", "Watchers", "Waiters", "Leases", "Buffered", "Exhausted Shares"];
  return rows.length === 0 ? "" : `Resources by user:\n${table(headings, rows)}`;
}

function queryOf(context: CommandContext): Query {
  const { args, flags } = context;
  context.expectAtMost(1, "top takes one prefix");
  const inRange = (name: string, max: number): number => {
    const value = Number(flags.integer(name));
    if (value >= 1 && value <= max) return value;
    throw badArguments(`invalid --${name} ${flags.string(name)}: expected 1 to ${max}`);
  };
  const sort = flags.string("sort-by");
  if (sort !== "bytes" && sort !== "count") throw badArguments(`invalid --sort-by ${sort}: expected bytes or count`);
  const prefix = byteStringFrom(toBytes(args[0] ?? ""));
  return { prefix, depth: inRange("depth", 32), limit: inRange("limit", 10_000), sort };
}

async function run(context: CommandContext): Promise<void> {
  const query = queryOf(context);
  const [wantsPrefixes, wantsClients] = [context.flags.boolean("prefixes"), context.flags.boolean("clients")];
  // Clients come first, so that the requests of the scan are not among them.
  const traffic =
    wantsClients || !wantsPrefixes
      ? await queryMembers(context).catch((error: unknown) => {
          if (!hasCode(error, "UNIMPLEMENTED")) throw error;
          const message = "failed to list the clients: the server is not Quorate";
          if (wantsClients) throw new CommandError(message);
          context.warn(`Warning: ${message}`);
          return undefined;
        })
      : undefined;
  const clients = traffic && busiestClients(traffic.responses, query);
  const users = traffic && largestUsers(traffic.responses, query);
  const usage = wantsPrefixes || !wantsClients ? await largestPrefixes(context, query) : undefined;
  await print(context, { ...usage, clients, users, missingMembers: traffic?.missingMembers }, () =>
    [usage && prefixTable(usage), clients && clientTable(clients), users && userTable(users)]
      .filter(Boolean)
      .join("\n"),
  );
  if (traffic !== undefined && traffic.missingMembers.length > 0) throw new SilentExit(1);
}

export const commands: readonly Command[] = [
  {
    name: "top",
    usage: "[prefix]",
    summary: "Shows the largest prefixes, the busiest clients, and what users hold",
    isExperimental: true,
    details:
      "Groups the keys under the prefix by path segment, and sums the traffic of the last 30 to 60 seconds over all " +
      "members. On etcd it shows only prefixes, and downloads their keys. Exits with status 1 if a member is unreachable.",
    flags: [
      flag.integer("depth", "Number of path segments after the prefix by which to group keys", "1"),
      flag.integer("limit", "Maximum number of prefixes, of clients and of users", "10"),
      flag.string("sort-by", "Order: bytes (size, bytes written) or count (keys, requests)", "bytes"),
      flag.boolean("prefixes", "Show only prefixes"),
      flag.boolean("clients", "Show only clients and users"),
    ],
    run,
  },
];
