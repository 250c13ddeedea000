// Pins the values that the package root exports; docs/reference pins the types. Add a name only if applications need it,
// and only if it says what it is without its module. Internals belong in sdk/internal.ts and recipes/internal.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as root from "../recipes/everything.ts";

const expected = `
  AbortError AuthError Barrier BarrierHandle Catalog Client ClientError ClosedError CodecError CompactedError Config
  ConfigError ConfigReleases ConfigSlice Consumer ContentionError Counter DeadlineError DoubleBarrier Election
  Elections Group GroupMemberList HealthChecker HeldLock HeldLocks IndeterminateError InvalidArgumentError
  LeaderWatch Leadership LeadershipLostError LeaseLostError LockLostError Lockable Locks Membership Mutex Ownership
  OwnershipLostError PersistentInstances Queue QueueItem QuorateService QuotaExceededError RateLimitError
  ReadWriteLock RecipeError Registration Registry Resolver Schedule SchemaError Semaphore ServiceFetchError
  ServiceList Session SessionLostError SessionSource SharedValue Singleton StoreMismatchError Topic TopicReader
  UnavailableError UnconfirmedError WaitTimeoutError WatchOverflowError acquireLocks bytesCodec clientOptionsFromEnv
  clusterSource collectMetrics compare connect connectService defaultsSource envSource fileSource generateConfigKey
  gracefulShutdown jsonCodec leastPendingStrategy listConfigs loadConfig op openSession protobufCodec randomStrategy
  registerGrpcResolver releaseSource roundRobinStrategy rpcMethods runOnce runWithLocks sharedSession startSchedule
  startSingleton stickyStrategy stringCodec traceSpans weightedStrategy
`;

test("the package root exports exactly the listed values", () => {
  assert.deepEqual(Object.keys(root).sort(), expected.trim().split(/\s+/));
});
