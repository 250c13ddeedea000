// The settings that the parts of a queue share.
import type { Client } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { retryRead, type WaitDeadline } from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import type { RetentionLeases } from "../topic/retention-leases.ts";
import { IdempotentWriter } from "../values/idempotent-writer.ts";
import type { QueueLayout } from "./layout.ts";
import type { StoredLayout } from "./stored-layout.ts";

export interface QueueContext {
  readonly name: string;
  readonly client: Client;
  readonly sessions: Sessions;
  readonly layout: StoredLayout;
  /** Number of deliveries after which an item is dead-lettered. */
  readonly maxAttempts: number;
  /** Returns the redelivery delay in milliseconds after `failures` failures. */
  readonly retryMs: (failures: number) => number;
  /** The leases that keep the custom IDs of acknowledged items; `undefined` without `idRetention`. */
  readonly idLeases: RetentionLeases | undefined;
  /** A consumer has a context of its own, in which this also emits its `warning` event. */
  readonly warn: Warn;
}

/**
 * Returns a writer once there is a connection and a session. A deadline that expires during an outage therefore ends
 * the call at once, and with the certainty that nothing was written.
 */
export async function connectedWriter(
  { client, sessions, name }: QueueContext,
  layout: QueueLayout,
  deadline: WaitDeadline,
): Promise<IdempotentWriter> {
  if (client.state !== "connected") await retryRead(deadline, (signal) => client.waitForReady({ signal }));
  await sessions.get(deadline.signal, deadline.onError);
  return new IdempotentWriter(client, sessions, name, layout.writers);
}
