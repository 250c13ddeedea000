// `lease grant|revoke|timetolive|list|keep-alive`.

import { leaseId } from "../../../lib/text/go-text.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { checkLeaseNamespace } from "../../../recipes/for-tools.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import { integerFault } from "../client/flag-values.ts";
import { parseLeaseId } from "../client/ids.ts";
import { flag } from "../flag.ts";

const badId = "bad lease ID arg";

const grant: Command = {
  name: "lease grant",
  usage: "<ttl>",
  summary: "Creates a lease with a TTL in seconds",
  async run(context) {
    const text = context.onlyArgument("lease grant command needs TTL argument");
    const fault = integerFault(text);
    if (fault !== undefined) throw badArguments(`bad TTL (${fault})`);
    const client = await context.client();
    const call = client.raw.call(rpcMethods.lease.grant, { TTL: BigInt(text), ID: 0n }, context.callOptions);
    const response = await call.catch(failedTo("grant"));
    await context.print({ kind: "lease-grant", response });
  },
};

const revoke: Command = {
  name: "lease revoke",
  usage: "<id>",
  summary: "Revokes a lease and deletes its attached keys",
  async run(context) {
    const text = context.onlyArgument("lease revoke command needs 1 argument");
    const id = parseLeaseId(text, badId);
    const client = await context.client();
    await checkLeaseNamespace(client, id).catch(failedTo("revoke"));
    const call = client.raw.call(rpcMethods.lease.revoke, { ID: id }, context.callOptions);
    const response = await call.catch(failedTo("revoke"));
    await context.print({ kind: "lease-revoke", response, id });
  },
};

const timeToLive: Command = {
  name: "lease timetolive",
  usage: "<id>",
  summary: "Shows the remaining TTL of a lease",
  flags: [flag.boolean("keys", "Also list the attached keys")],
  async run(context) {
    const text = context.onlyArgument("lease timetolive command needs lease ID as argument");
    const ID = parseLeaseId(text, badId);
    const keys = context.flags.boolean("keys");
    const response = await context.call(rpcMethods.lease.timeToLive, { ID, keys });
    await context.print({ kind: "lease-time-to-live", response, withKeys: keys });
  },
};

const list: Command = {
  name: "lease list",
  summary: "Lists all active leases",
  async run(context) {
    context.expectAtMost(0, "lease list takes no arguments");
    const response = await context.call(rpcMethods.lease.leases, {});
    await context.print({ kind: "lease-list", response });
  },
};

const keepAlive: Command = {
  name: "lease keep-alive",
  usage: "<id>",
  summary: "Renews a lease until interrupted",
  flags: [flag.boolean("once", "Renew the lease once and exit")],
  async run(context) {
    const text = context.onlyArgument("lease keep-alive command needs lease ID as argument");
    const id = parseLeaseId(text, badId);
    const client = await context.client();
    await checkLeaseNamespace(client, id).catch(failedTo("renew"));
    for (;;) {
      const response = await client.raw.keepAliveOnce(id, context.callOptions);
      if (response.TTL <= 0n) {
        if (!context.flags.boolean("once")) break;
        throw new CommandError("etcdserver: requested lease not found", exitStatus.badConnection);
      }
      await context.print({ kind: "lease-keep-alive", response });
      if (context.flags.boolean("once") || context.out.isGone) return;
      // Renew after a third of the TTL, as etcd's client does.
      await sleep(systemClock, (Number(response.TTL) * 1000) / 3);
    }
    await context.out.write(`lease ${leaseId(id)} expired or revoked.\n`);
  },
};

/** Wraps a failure in the format that etcdctl uses for lease grant and revoke. */
const failedTo = (verb: string) => (cause: Error) => {
  throw new CommandError(`failed to ${verb} lease (${cause.message})`, exitStatus.error, { cause });
};

export const commands: readonly Command[] = [grant, revoke, timeToLive, list, keepAlive];
