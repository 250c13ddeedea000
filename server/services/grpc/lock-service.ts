// The Lock service: a lock for clients that do not bring one of their own.
import type { ServiceImplementation } from "nice-grpc";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { asRecipe } from "../concurrency/errors.ts";
import type { OwnershipQueues } from "../concurrency/ownership-queues.ts";
import { callerOf } from "../concurrency/waiting-calls.ts";
import type { LocalStore } from "../local-store.ts";
import type { RpcGuard } from "./interceptor.ts";

export interface OwnershipServiceOptions {
  readonly guard: RpcGuard;
  readonly store: LocalStore;
  readonly queues: OwnershipQueues;
}

const path = (method: string): string => `/${LockDefinition.fullName}/${method}`;

export function createLockService({
  guard,
  store,
  queues,
}: OwnershipServiceOptions): ServiceImplementation<typeof LockDefinition> {
  return {
    lock: guard.unary(path("Lock"), async ({ name, lease: leaseId }, context) => {
      const claim = { name, leaseId, value: undefined, lostText: "mutex: session is expired" };
      const { header, key } = await asRecipe(queues.own(claim, context));
      return { header, key };
    }),
    unlock: guard.unary(path("Unlock"), async ({ key }, context) => {
      const { header } = await asRecipe(store.deleteRange({ key }, callerOf(context)));
      return { header };
    }),
  };
}
