// The memory that all connections of a server share.
import { MemoryBudget } from "../lib/memory-budget.ts";
import type { TransportLimits } from "./limits.ts";
import { ServerSendQuota } from "./send-quota.ts";

export interface TransportPools {
  /** Parts of messages, and messages that no handler has taken yet. */
  readonly receive: MemoryBudget;
  /** Requests whose handlers are running. */
  readonly requests: MemoryBudget;
  /** Open streams and their headers. */
  readonly headers: MemoryBudget;
  /** Responses that wait for their client. */
  readonly sendQuota: ServerSendQuota;
}

/** Independent pools, for a server that is not part of a member. */
export function createPools(limits: TransportLimits): TransportPools {
  const responses = (): MemoryBudget => new MemoryBudget(limits.maxServerSendBufferBytes);
  return {
    receive: new MemoryBudget(limits.maxServerReceiveBufferBytes),
    requests: new MemoryBudget(limits.maxServerRequestBytes),
    headers: new MemoryBudget(limits.maxServerHeadersHeldBytes),
    sendQuota: new ServerSendQuota(responses(), responses()),
  };
}
