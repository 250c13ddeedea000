// The Lock service (v3lockpb), for clients without a client-side lock implementation.

import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { withConcurrencyErrors } from "../concurrency/errors.ts";
import type { WaitQueues } from "../concurrency/wait-queues.ts";
import { callerOf } from "../concurrency/waiting-calls.ts";
import type { LocalStore } from "../local-store.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { Interceptor } from "./interceptor.ts";

export interface ConcurrencyServiceOptions {
  readonly interceptor: Interceptor;
  readonly store: LocalStore;
  readonly queues: WaitQueues;
}

const path = (method: string): string => `/${LockDefinition.fullName}/${method}`;

export function createLockService({ interceptor, store, queues }: ConcurrencyServiceOptions): BoundService {
  return bindService(LockDefinition, {
    lock: interceptor.unary(path("Lock"), async ({ name, lease: leaseId }, context) => {
      const claim = { name, leaseId, value: undefined, lostText: "mutex: session is expired" };
      const { header, key } = await withConcurrencyErrors(queues.own(claim, context));
      return { header, key };
    }),
    unlock: interceptor.unary(path("Unlock"), async ({ key }, context) => {
      const { header } = await withConcurrencyErrors(store.deleteRange({ key }, callerOf(context, "release")));
      return { header };
    }),
  });
}
