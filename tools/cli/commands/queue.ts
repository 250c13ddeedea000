// `queue retry`: requeues the dead letters of a queue.

import { Queue, retryRead, StoredLayout, waitForCluster } from "../../../recipes/for-tools.ts";
import type { CallOptions, Client } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { onStop } from "../client/until-signal.ts";
import { lines, print } from "../printers/report.ts";

export const commands: readonly Command[] = [
  {
    name: "queue retry",
    usage: "<name>",
    summary: "Requeues all dead letters of a queue",
    details:
      "Each item gets all of its attempts again. An item that fails again while the command runs stays a dead letter. " +
      "An interrupted command can be run again. Exits with status 1 if the queue does not exist.",
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const name = context.onlyArgument("queue retry requires one name: run quorate queue retry NAME");
  const client = await context.client();
  const queue = new Queue(client, name);
  const counts = await queue.inspect(context.callOptions);
  const isEmpty = Object.values(counts).every((count) => count === 0);
  if (isEmpty && !(await hasMarker(client, name, context.callOptions))) {
    const cause = "it does not exist; check the name and the namespace. An emptied queue is deleted";
    throw new CommandError(`failed to retry the dead letters of queue ${name}: ${cause}`);
  }
  using stop = onStop();
  const bar = context.progressBar("retry");
  const retried = await queue.deadLetters
    .retryAll({
      signal: stop.signal,
      onProgress: ({ retried, total }) => bar.update(retried / total, `${retried} of ${total} dead letters`),
    })
    .finally(() => bar.clear());
  await print(context, { queue: name, retried }, () => lines([`Requeued ${retried} dead letters of queue ${name}.`]));
}

/** The first write to a queue stores the marker of its key layout, which is deleted once it is empty. */
function hasMarker(client: Client, name: string, options: CallOptions): Promise<boolean> {
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const { marker } = await new StoredLayout(client, name).get("read", deadline);
    return (await retryRead(deadline, (signal) => client.kv.keys(marker, { signal }))).length > 0;
  });
}
