// The memory that all connections of a server share.
import { MemoryBudget } from "../lib/memory-budget.ts";
import type { TransportLimits } from "./limits.ts";
import { ServerRoom } from "./send-quota.ts";

export interface TransportPools {
  /** Parts of messages, and messages that no handler has taken yet. */
  readonly receive: MemoryBudget;
  /** Requests whose handlers are running. */
  readonly requests: MemoryBudget;
  /** Open streams and their headers. */
  readonly headers: MemoryBudget;
  /** Responses that wait for their client. */
  readonly room: ServerRoom;
}

/** Independent pools, for a server that is not part of a member. */
export function createPools(limits: TransportLimits): TransportPools {
  const responses = (): MemoryBudget => new MemoryBudget(limits.serverSendBufferBytesMax);
  return {
    receive: new MemoryBudget(limits.serverReceiveBufferBytesMax),
    requests: new MemoryBudget(limits.serverRequestBytesMax),
    headers: new MemoryBudget(limits.serverHeadersHeldBytesMax),
    room: new ServerRoom(responses(), responses()),
  };
}
