// Ends a response that may be complete before its request is.
import type { IncomingMessage, ServerResponse } from "node:http";
import { finished } from "node:stream/promises";
import type { Clock } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";

const maxUploadWaitMs = 30_000;

/**
 * Without keep-alive, the end closes the connection. A client that reads only after it has sent everything, as Python's
 * does, would then get a broken pipe instead of the response.
 */
export async function endAfterUpload(clock: Clock, incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
  // A request that fails has lost its connection, so there is nobody to tell.
  if (!incoming.complete && !outgoing.shouldKeepAlive)
    await waitAtMost(
      clock,
      finished(incoming.resume()).catch(() => undefined),
      maxUploadWaitMs,
    );
  outgoing.end();
}
