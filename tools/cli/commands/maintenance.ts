// `alarm`, `move-leader` and `defrag`.

import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, exitStatus, SilentExit } from "../client/command-error.ts";
import { parseMemberId } from "../client/ids.ts";
import { flag } from "../flag.ts";

const allAlarms = { action: 0, memberID: 0n, alarm: 0 } as const;

const alarmList: Command = {
  name: "alarm list",
  summary: "Lists the active alarms",
  async run(context) {
    if (context.args.length > 0) throw badArguments("alarm list command accepts no arguments");
    const response = await context.call(rpcMethods.maintenance.alarmGet, allAlarms);
    await context.print({ kind: "alarm", response });
  },
};

const alarmDisarm: Command = {
  name: "alarm disarm",
  summary: "Disarms all alarms",
  async run(context) {
    if (context.args.length > 0) throw badArguments("alarm disarm command accepts no arguments");
    const found = await context.call(rpcMethods.maintenance.alarmGet, allAlarms);
    const disarmed: wire.AlarmResponse["alarms"] = [];
    for (const { memberID, alarm } of found.alarms) {
      const { alarms } = await context.call(rpcMethods.maintenance.alarm, { action: 2, memberID, alarm });
      disarmed.push(...alarms);
    }
    await context.print({ kind: "alarm", response: { header: undefined, alarms: disarmed } });
  },
};

const moveLeader: Command = {
  name: "move-leader",
  usage: "<id>",
  summary: "Transfers leadership to another member",
  async run(context) {
    const text = context.onlyArgument("move-leader command needs 1 argument");
    const targetID = parseMemberId(text, "bad member ID arg");
    // Only the leader accepts MoveLeader, so find it among the endpoints first.
    for (const endpoint of await context.endpoints()) {
      const client = await context.connect([endpoint]);
      const { header, leader } = await client.raw.call(rpcMethods.maintenance.status, {}, context.callOptions);
      if (header?.memberId !== leader) continue;
      await client.raw.call(rpcMethods.maintenance.moveLeader, { targetID }, context.callOptions);
      await context.out.write(`Leadership transferred from ${leader.toString(16)} to ${targetID.toString(16)}\n`);
      return;
    }
    throw badArguments(`no leader endpoint given at [${(await context.endpoints()).join(" ")}]`);
  },
};

/** Default timeout per member. Defragmentation copies every row, so it is not a short command. */
const defragTimeoutMs = 600_000;

const defrag: Command = {
  name: "defrag",
  summary: "Defragments the storage of each endpoint to reclaim disk space",
  flags: [flag.boolean("cluster", "Use the endpoints of all cluster members")],
  async run(context) {
    context.expectAtMost(0, "defrag takes no arguments");
    let endpoints = await context.endpoints();
    if (context.flags.boolean("cluster")) {
      const { members } = await context.call(rpcMethods.cluster.memberList, { linearizable: true });
      endpoints = members.flatMap(({ clientURLs }) => clientURLs);
    }
    const callOptions = context.flags.isSet("command-timeout") ? context.callOptions : { timeout: defragTimeoutMs };
    let hasFailed = false;
    for (const endpoint of endpoints) {
      try {
        const client = await context.connect([endpoint]);
        // A call waits for a connection until its deadline. Probe with a short one so that an unreachable member fails
        // fast.
        await client.raw.call(rpcMethods.maintenance.status, {}, context.callOptions);
        await client.raw.call(rpcMethods.maintenance.defragment, {}, callOptions);
        await context.out.write(`Finished defragmenting etcd member[${endpoint}]\n`);
      } catch (error) {
        hasFailed = true;
        context.warn(`Failed to defragment etcd member[${endpoint}] (${(error as Error).message})`);
      }
    }
    if (hasFailed) throw new SilentExit(exitStatus.error);
  },
};

export const commands: readonly Command[] = [alarmList, alarmDisarm, moveLeader, defrag];
