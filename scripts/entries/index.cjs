// See explain.cjs.
// biome-ignore-all lint/correctness/noUndeclaredVariables: the list of exports is only scanned.
// biome-ignore format: a line for each name would hide the code.
0 && (module.exports = {
  AbortError, AuthError, Barrier, Client, ClosedError, CodecError, CompactedError, Config, ConfigError,
  ConfigReleases, Counter, DoubleBarrier, Election, IndeterminateError, InvalidArgumentError, JobHandle, Mutex,
  OwnershipLostError, Queue, QuorateError, QuorateService, RateLimitError, ReadWriteLock, Registry, Semaphore,
  SessionLostError, ShardStopError, SharedValue, StoreMismatchError, TimeoutError, Topic, acquireLocks,
  bytesCodec, clientOptionsFromEnv, clusterSource, collectMetrics, compare, connect, connectService,
  defaultSession, defaultsSource, envSource, fileSource, generateEncryptionKey, jsonCodec, listConfigs, listJobs,
  listQueues, loadConfig, op, openSession, registerGrpcResolver, releaseSource, releaseVersions, runOnce, runWithLocks,
  startSchedule, startShards, startSingleton, stringCodec, traceSpans, watchShards,
});
try {
  module.exports = require("../../dist/client/index.js");
} catch (error) {
  throw require("./explain.cjs").explain(error);
}
