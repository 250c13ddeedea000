// Memory pools shared by all connections of a server.
import { MemoryBudget } from "../../lib/memory-budget.ts";
import type { TransportLimits } from "./limits.ts";
import { ServerSendQuota } from "./send-quota.ts";

export interface TransportPools {
  /** Input that waits for its turn to be parsed. */
  readonly input: MemoryBudget;
  /** Incomplete messages, and messages that a handler has not read yet. */
  readonly receive: MemoryBudget;
  /** Requests whose handlers are running. */
  readonly requests: MemoryBudget;
  /** Open streams and their headers. */
  readonly headers: MemoryBudget;
  /** Responses buffered for sending. */
  readonly sendQuota: ServerSendQuota;
  /** Output that sockets hold because the kernel has not accepted it yet. */
  readonly sockets: MemoryBudget;
}

/** Creates independent pools, for a server that is not part of a member. */
export function createPools(limits: TransportLimits): TransportPools {
  const responses = (): MemoryBudget => new MemoryBudget(limits.maxServerSendBufferBytes);
  return {
    input: new MemoryBudget(limits.maxServerReceiveBufferBytes),
    receive: new MemoryBudget(limits.maxServerReceiveBufferBytes),
    requests: new MemoryBudget(limits.maxServerRequestBytes),
    headers: new MemoryBudget(limits.maxServerHeadersHeldBytes),
    sendQuota: new ServerSendQuota(responses(), responses()),
    sockets: responses(),
  };
}
