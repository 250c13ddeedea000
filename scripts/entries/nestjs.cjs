// See explain.cjs.
// biome-ignore-all lint/correctness/noUndeclaredVariables: the list of exports is only scanned.
0 &&
  (module.exports = {
    ClusterCron,
    InjectFetch,
    QUORATE_FETCH,
    QuorateModule,
    WithLock,
    currentLock,
  });
try {
  module.exports = require("../../dist/client/nestjs.js");
} catch (error) {
  throw require("./explain.cjs").explain(error);
}
