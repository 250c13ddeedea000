// `endpoint health|status|hashkv`: queries each endpoint separately.

import { ignoreDenial, rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { hasCode } from "../../diagnostics/client-errors.ts";
import type { Command } from "../client/command.ts";
import { CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import { withDialFlag } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import type { EndpointHash, EndpointHealth, EndpointStatus } from "../printers/printable.ts";

/** Returns the configured endpoints or, with --cluster, the client URLs of all members. */
async function endpointsOf(context: CommandContext): Promise<readonly string[]> {
  if (!context.flags.boolean("cluster")) return context.endpoints();
  try {
    const { members } = await context.call(rpcMethods.cluster.memberList, { linearizable: true });
    return members.flatMap(({ clientURLs }) => clientURLs);
  } catch (error) {
    const message = `failed to fetch endpoints from etcd cluster member list: ${(error as Error).message}`;
    throw new CommandError(message, exitStatus.error, { cause: error });
  }
}

/** Calls `visit` for each endpoint in turn and warns about failures. Returns the message of the last failure. */
async function tryEach(context: CommandContext, what: string, visit: (endpoint: string, client: Client) => unknown) {
  let failure: string | undefined;
  for (const endpoint of await endpointsOf(context)) {
    try {
      await visit(endpoint, await context.connect([endpoint]));
    } catch (error) {
      failure = messageOf(error);
      context.warn(`Failed to get the ${what} of endpoint ${endpoint} (${failure})`);
    }
  }
  return failure;
}

const clusterFlag = flag.boolean("cluster", "Use the endpoints of all cluster members");

const status: Command = {
  name: "endpoint status",
  summary: "Shows the status of each endpoint",
  flags: [clusterFlag],
  async run(context) {
    context.expectAtMost(0, "endpoint status takes no arguments");
    const list: EndpointStatus[] = [];
    const failure = await tryEach(context, "status", async (endpoint, { raw }) => {
      list.push({ endpoint, status: await raw.call(rpcMethods.maintenance.status, {}, context.callOptions) });
    });
    await context.print({ kind: "endpoint-status", list });
    if (failure !== undefined) throw new SilentExit(exitStatus.error);
  },
};

const hashKv: Command = {
  name: "endpoint hashkv",
  summary: "Shows the hash of the key history of each endpoint",
  flags: [clusterFlag, flag.integer("rev", "Highest revision to hash; 0 for the latest")],
  async run(context) {
    context.expectAtMost(0, "endpoint hashkv takes no arguments");
    const revision = context.flags.integer("rev");
    const list: EndpointHash[] = [];
    const failure = await tryEach(context, "hash", async (endpoint, { raw }) => {
      list.push({ endpoint, hash: await raw.call(rpcMethods.maintenance.hashKv, { revision }, context.callOptions) });
    });
    await context.print({ kind: "endpoint-hash", list });
    if (failure !== undefined) throw new CommandError(failure);
  },
};

const health: Command = {
  name: "endpoint health",
  summary: "Checks the health of each endpoint",
  flags: [clusterFlag],
  async run(context) {
    context.expectAtMost(0, "endpoint health takes no arguments");
    const endpoints = await endpointsOf(context);
    const list = await Promise.all(endpoints.map((endpoint) => healthOf(context, endpoint)));
    if (context.format === "simple") {
      for (const entry of list) {
        if (entry.isHealthy) await context.print({ kind: "endpoint-health", list: [entry] });
        else context.warn(`${entry.endpoint} is unhealthy: failed to commit proposal: ${entry.error}`);
      }
    } else await context.print({ kind: "endpoint-health", list });
    if (list.some(({ isHealthy }) => !isHealthy)) throw new CommandError("unhealthy cluster");
  },
};

/** An endpoint is healthy if it serves a linearizable read, which requires a quorum, and no alarm is active. */
async function healthOf(context: CommandContext, endpoint: string): Promise<EndpointHealth> {
  let start = process.hrtime.bigint();
  const took = (): number => Number(process.hrtime.bigint() - start);
  const unhealthy = (error: string): EndpointHealth => ({ endpoint, isHealthy: false, tookNanoseconds: took(), error });
  try {
    const client = await context.connect([endpoint]);
    start = process.hrtime.bigint();
    // A permission error still shows that the member is serving.
    await client.kv.get("health", context.callOptions).catch(ignoreDenial);
    const tookNanoseconds = took();
    const { alarms } = await client.maintenance.alarms(context.callOptions);
    if (alarms.length === 0) return { endpoint, isHealthy: true, tookNanoseconds, error: "" };
    return unhealthy(`Active Alarm(s): ${alarms.map(({ alarm }) => `${alarm} `).join("")}`);
  } catch (error) {
    if (hasCode(error, "UNIMPLEMENTED")) return { endpoint, isHealthy: true, tookNanoseconds: took(), error: "" };
    return unhealthy(withDialFlag(messageOf(error), context.flags));
  }
}

const messageOf = (error: unknown): string => (error as Error).message;

export const commands: readonly Command[] = [status, hashKv, health];
