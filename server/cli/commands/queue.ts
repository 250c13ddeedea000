// `queue retry`: requeues the dead letters of a queue.

import { Queue } from "../../../recipes/index.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { onStop } from "../client/until-signal.ts";
import { checkOutputFormat, lines, print } from "../printers/report.ts";

export const commands: readonly Command[] = [
  {
    name: "queue retry",
    usage: "<name>",
    summary: "Requeues all dead letters of a queue",
    isExperimental: true,
    details:
      "Each item gets all of its attempts again. An item that fails again while the command runs stays a dead letter. " +
      "An interrupted command can be run again. Exits with status 1 if the queue has no items.",
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const name = context.onlyArgument("queue retry requires one name: run quorate queue retry NAME");
  checkOutputFormat(context);
  const queue = new Queue(await context.client(), name);
  const counts = await queue.inspect(context.callOptions);
  if (Object.values(counts).every((count) => count === 0)) {
    const cause = "it has no items; check the name, unless all of its items have been processed";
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
