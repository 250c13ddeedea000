// `queue list|show|items|retry|discard|pause|resume`: shows and repairs work queues.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { entryStates, listQueues, type Queue } from "../../../recipes/for-tools.ts";
import { openQueue, readQueueStatus, toItemRows, toQueueRow } from "../../console/live/queue-rows.ts";
import { type QueueScan, scanQueues } from "../../console/live/queue-scan.ts";
import type { ItemRow, QueueStatus } from "../../console/shared/queues.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { orderFlags, orderOf } from "../client/order-flags.ts";
import { confirm } from "../client/prompt.ts";
import { deniedListHelp, listReadable } from "../client/readable-list.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { itemTable, itemText, queueTable, queueText } from "../printers/queues.ts";
import { lines, print } from "../printers/report.ts";

const blindSpot =
  "Consumers in Go or with an earlier SDK ignore a pause. This command cannot see them, unless one with an earlier SDK holds an item.";

const list: Command = {
  name: "queue list",
  usage: "[prefix]",
  summary: "Lists the queues, with their item counts",
  details:
    "A user who may not read the whole prefix, or without one all keys, gets the queues that their roles cover. " +
    deniedListHelp,
  async run(context) {
    context.expectAtMost(1, "queue list takes at most a prefix");
    const [startsWith = ""] = context.args;
    const found = await listReadable<Omit<QueueScan, "shards">>(context, "queues", {
      prefix: startsWith,
      async all(client) {
        const { queues, isTruncated } = await listQueues(client, { startsWith, ...context.callOptions });
        return { queues: queues.map(toQueueRow), isTruncated };
      },
      readable: scanQueues,
    });
    const queues = found.queues.filter(({ name }) => name.startsWith(startsWith));
    await print(context, queues, () => queueTable(queues));
    if (found.isTruncated)
      context.warn("The search skipped keys, so queues may be missing. Pass a prefix to search fewer.");
  },
};

/** Checks the arguments of a command that takes the name of a queue, and up to `max` arguments in all. */
function nameOf(context: CommandContext, command: string, max: 1 | 2): string {
  const [name] = context.args;
  if (name === undefined) throw badArguments(`${command} requires a name: run quorate queue list to see all queues`);
  context.expectAtMost(max, `${command} takes ${max === 1 ? "one name" : "a name and at most one ID"}`);
  return name;
}

/** Opens a queue that exists, so that a mistyped name does not look like a success. */
async function openExisting(
  context: CommandContext,
  name: string,
  action: string,
  remedy = "",
): Promise<{ readonly queue: Queue<Uint8Array>; readonly status: QueueStatus }> {
  const client = await context.client();
  const status = await readQueueStatus(client, name, context.callOptions);
  if (status.exists) return { queue: openQueue(client, name), status };
  const cause = `it does not exist; check the name and the namespace. An emptied queue is deleted${remedy}`;
  throw new CommandError(`failed to ${action} queue ${name}: ${cause}`);
}

const show: Command = {
  name: "queue show",
  usage: "<name> [id]",
  uses: { declaredIn: ["queues"], isReadOnly: true },
  summary: "Shows the item counts and the pause of a queue, or one item with its whole payload and error",
  details: "Exits with status 1 if the queue or the item does not exist.",
  async run(context) {
    const name = nameOf(context, "queue show", 2);
    const id = context.args[1];
    const { queue, status } = await openExisting(context, name, "show");
    const { exists: _, revision: __, ...row } = status;
    if (id === undefined) return print(context, row, () => queueText(row));
    const entry = await queue.get(id, context.callOptions);
    if (entry === undefined) throw itemError("show", name, id, "it is not in the queue");
    const [item] = await toItemRows(await context.client(), [entry]);
    await print(context, item, () => itemText(item!));
  },
};

const itemError = (verb: string, name: string, id: string, cause: string): CommandError =>
  new CommandError(`failed to ${verb} item ${id} of queue ${name}: ${cause}; run quorate queue items to see the items`);

const items: Command = {
  name: "queue items",
  usage: "<name>",
  uses: { declaredIn: ["queues"], isReadOnly: true },
  summary: "Lists the items of a queue, with their payloads, times, failures and errors",
  details:
    "A terminal gets the start of long payloads and errors; queue show prints them whole. In JSON, a payload that is " +
    "not UTF-8 is in base64, and next is the --after of the next page. etcd does not record when a waiting item was added.",
  flags: [
    flag.string("state", `Lists only the items in this state: ${entryStates.join(", ")}`),
    flag.string("match", "Lists only the items whose ID, payload or error contains this text, in the same case"),
    flag.integer("limit", "Maximum number of items, or 0 for all", "20"),
    flag.string("after", "Continues after an earlier page, which prints this value"),
  ],
  async run(context) {
    const { flags } = context;
    const name = nameOf(context, "queue items", 1);
    const state = entryStates.find((each) => each === flags.string("state"));
    if (state === undefined && flags.string("state") !== "")
      throw badArguments(`invalid --state: expected one of ${entryStates.join(", ")}, got ${flags.string("state")}`);
    const limit = Number(flags.integer("limit")) || Number.MAX_SAFE_INTEGER;
    if (limit < 0) throw badArguments(`invalid --limit: expected a positive integer or 0, got ${limit}`);
    const { queue } = await openExisting(context, name, "list the items of");
    const found: ItemRow[] = [];
    let next = flags.string("after") || undefined;
    do {
      // Each request has --command-timeout.
      const query = { state, match: flags.string("match"), limit: Math.min(limit - found.length, 1000), after: next };
      const page = await queue.list({ ...query, ...context.callOptions });
      found.push(...(await toItemRows(await context.client(), page.items)));
      next = page.next;
    } while (next !== undefined && found.length < limit);
    const isTerminal = (context.io.output as Partial<NodeJS.WriteStream>).isTTY === true;
    const more =
      next === undefined ? [] : [`More items may follow. For the next page, add --after=${shellQuote(next)}`];
    await print(context, { items: found, next }, () => itemTable(found, isTerminal) + lines(more));
  },
};

const outcomes = {
  retry: { field: "retried", done: "Requeued" },
  discard: { field: "discarded", done: "Discarded" },
} as const;

/** Retries or discards the dead letter that the arguments name, or else all. */
async function clearDeadLetters(context: CommandContext, verb: keyof typeof outcomes): Promise<void> {
  const { flags, io } = context;
  const name = nameOf(context, `queue ${verb}`, 2);
  const id = context.args[1];
  if (id !== undefined && flags.boolean("all")) throw badArguments(`queue ${verb} takes an ID or --all, not both`);
  if (id === undefined && verb === "discard" && !flags.boolean("all"))
    throw badArguments("queue discard requires the ID of a dead letter, or --all");
  const mustConfirm = id === undefined && verb === "discard" && !flags.boolean("yes");
  if (mustConfirm && io.input.isTTY !== true) throw badArguments("queue discard --all requires --yes in a script");
  const { queue, status } = await openExisting(context, name, `${verb} the dead letters of`);
  const { field, done } = outcomes[verb];
  const report = (count: number, what: string): Promise<void> => {
    const paused = verb === "retry" && status.pause !== undefined ? " The queue is paused." : "";
    return print(context, { queue: name, [field]: count }, () => lines([`${done} ${what} of queue ${name}.${paused}`]));
  };
  if (id !== undefined) {
    if (await queue.deadLetters[verb](id, context.callOptions)) return report(1, `item ${id}`);
    throw itemError(verb, name, id, "it is not a dead letter");
  }
  if (
    mustConfirm &&
    status.deadLetters > 0 &&
    !(await confirm(`Delete ${status.deadLetters} dead letters permanently?`, io))
  )
    throw new CommandError("queue discard canceled; nothing was deleted");
  using stop = onStop();
  const bar = context.progressBar(verb);
  const update = (count: number, total: number): void => bar.update(count / total, `${count} of ${total} dead letters`);
  // An item that fails during the question was not part of it.
  const options = { signal: stop.signal, maxRevision: BigInt(status.revision) };
  const clearing =
    verb === "retry"
      ? queue.deadLetters.retryAll({ ...options, onProgress: ({ retried, total }) => update(retried, total) })
      : queue.deadLetters.discardAll({ ...options, onProgress: ({ discarded, total }) => update(discarded, total) });
  const count = await clearing.finally(() => bar.clear());
  await report(count, `${count} dead letters`);
}

const retry: Command = {
  name: "queue retry",
  usage: "<name> [id]",
  uses: { declaredIn: ["queues"] },
  summary: "Requeues one dead letter of a queue, or all",
  details:
    "Each item gets all of its attempts again. An item that fails again while the command runs stays a dead letter. " +
    "An interrupted command can be run again. Exits with status 1 if the queue or the dead letter does not exist.",
  flags: [flag.boolean("all", "Requeues all dead letters, which is the default without an ID")],
  run: (context) => clearDeadLetters(context, "retry"),
};

const discard: Command = {
  name: "queue discard",
  usage: "<name> [id]",
  uses: { declaredIn: ["queues"] },
  summary: "Deletes one dead letter of a queue, or all",
  details: "Exits with status 1 if the queue or the dead letter does not exist.",
  flags: [
    flag.boolean("all", "Deletes all dead letters, after a confirmation"),
    flag.boolean("yes", "Does not ask for confirmation"),
  ],
  run: (context) => clearDeadLetters(context, "discard"),
};

const pause: Command = {
  name: "queue pause",
  usage: "<name>",
  uses: { declaredIn: ["queues"] },
  summary: "Pauses a queue until it is resumed, also across deploys",
  details: `Running items finish, and items can still be added. ${blindSpot} It then fails, and names that consumer.`,
  flags: [
    ...orderFlags,
    flag.boolean("create", "Also pauses a queue that does not exist, such as one that was emptied"),
  ],
  async run(context) {
    const name = nameOf(context, "queue pause", 1);
    if (!context.flags.boolean("create"))
      await openExisting(context, name, "pause", "; to pause it anyway, add --create");
    const isChanged = await openQueue(await context.client(), name).pause(await orderOf(context));
    const text = isChanged ? `Paused queue ${name}.` : `Queue ${name} is paused already.`;
    await print(context, { queue: name, isChanged }, () => lines([text]));
    context.warn(blindSpot);
  },
};

const resume: Command = {
  name: "queue resume",
  usage: "<name>",
  uses: { declaredIn: ["queues"] },
  summary: "Ends the pause of a queue",
  async run(context) {
    const name = nameOf(context, "queue resume", 1);
    const { queue } = await openExisting(context, name, "resume");
    const isChanged = await queue.resume(context.callOptions);
    const text = isChanged ? `Resumed queue ${name}.` : `Queue ${name} is not paused.`;
    await print(context, { queue: name, isChanged }, () => lines([text]));
  },
};

export const commands: readonly Command[] = [list, show, items, retry, discard, pause, resume];
