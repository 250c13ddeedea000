// `elect`: campaigns in an election and holds leadership until interrupted. With -l, observes the leader instead.

import { RangeRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Election, openSession } from "../../../recipes/for-tools.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { aborted, onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";

/** Same as etcdctl's default session TTL. */
const sessionTtl = "60s";

export const commands: readonly Command[] = [
  {
    name: "elect",
    usage: "<name> [proposal]",
    uses: { declaredIn: ["elections"] },
    summary: "Campaigns in a leader election and leads until interrupted",
    flags: [flag.boolean("listen", "Observe the leader instead of campaigning", "false", { short: "l" })],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const [name, proposal] = context.args;
  if (name === undefined || context.args.length > 2) {
    throw badArguments("elect takes one election name argument and an optional proposal argument");
  }
  const isListening = context.flags.boolean("listen");
  if (isListening && proposal !== undefined) throw badArguments("proposal given but -l is set");
  if (!isListening && proposal === undefined) throw badArguments("no proposal argument but -l not set");
  if (isListening) await observe(context, name);
  else await campaign(context, name, proposal!);
}

async function observe(context: CommandContext, name: string): Promise<void> {
  using stop = onStop();
  const client = await context.client();
  const changes = new Election(client, name).observe({ signal: stop.signal });
  try {
    for await (const { leader, revision } of changes) {
      if (leader === undefined) continue;
      const request = RangeRequest.create({ key: Buffer.from(leader.key), revision });
      const response = await client.raw.call(rpcMethods.kv.range, request, context.callOptions);
      // etcdctl prints this response without a count.
      await context.print({ kind: "get", response: { ...response, count: 0n }, isValueOnly: false });
      if (context.out.isGone) return;
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
}

async function campaign(context: CommandContext, name: string, proposal: string): Promise<void> {
  using stop = onStop();
  const client = await context.client();
  await using session = await openSession(client, { ttl: sessionTtl });
  const leadership = await new Election(client, name, { session })
    .campaign(proposal, { signal: stop.signal })
    .catch(stop.rethrow);
  const response = await context.call(rpcMethods.kv.range, RangeRequest.create({ key: Buffer.from(leadership.key) }));
  await context.print({ kind: "get", response, isValueOnly: false });
  await aborted(stop.signal, leadership.signal);
  await leadership.resign();
  if (leadership.state === "lost") throw new CommandError(leadership.lost!.message);
}
