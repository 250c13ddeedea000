// See explain.cjs.
// biome-ignore-all lint/correctness/noUndeclaredVariables: the list of exports is only scanned.
0 &&
  (module.exports = {
    DataDirLockedError,
    StartError,
    startMember,
  });
try {
  module.exports = require("../../dist/server/index.js");
} catch (error) {
  throw require("./explain.cjs").explain(error);
}
