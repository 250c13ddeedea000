// `topic skip`: moves a named reader past the messages at which it has stopped.

import { skipMessages, waitForCluster } from "../../../recipes/for-tools.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";
import { lines, print } from "../printers/report.ts";

export const commands: readonly Command[] = [
  {
    name: "topic skip",
    usage: "<topic> <reader>",
    uses: { declaredIn: ["topics"] },
    summary: "Moves a named reader past the messages that have expired, or past one message",
    details:
      "The reader's error gives this command. The reader continues when it is started or asked for a message again. " +
      "No other message is skipped, so the command can be run twice.",
    flags: [flag.integer("message", "Skip the message at this position, which must be the reader's next")],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const [topic, reader, ...more] = context.args;
  if (!topic || !reader || more.length > 0) {
    throw badArguments("topic skip requires two names: run quorate topic skip TOPIC READER");
  }
  const position = context.flags.isSet("message") ? context.flags.integer("message") : undefined;
  const client = await context.client();
  const skipped = await waitForCluster(client, `topic ${topic}`, context.callOptions, (deadline) =>
    skipMessages(client, { topic, reader, position }, deadline),
  );
  const text = `Reader ${reader} of topic ${topic} skips ${skipped} ${skipped === 1 ? "message" : "messages"}.`;
  const hint =
    "None of its messages has expired. To skip an invalid one, pass --message with the position in its error.";
  const needsHint = skipped === 0 && position === undefined;
  await print(context, { topic, reader, skipped }, () => lines(needsHint ? [text, hint] : [text]));
}
