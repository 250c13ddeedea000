// Messages that may be sent only after the state they refer to is durable.
import type { Message } from "./message.ts";

/**
 * Appends `message` to `queue`. Acknowledgements are cumulative, so consecutive ones to the same leader are coalesced.
 */
export function queueAfterAppend(queue: Message[], message: Message): void {
  const last = queue.at(-1);
  if (
    last?.type === "append-accepted" &&
    message.type === "append-accepted" &&
    last.to === message.to &&
    last.term === message.term &&
    last.index <= message.index
  )
    queue[queue.length - 1] = message;
  else queue.push(message);
}
