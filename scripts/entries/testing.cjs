// See explain.cjs.
// biome-ignore-all lint/correctness/noUndeclaredVariables: the list of exports is only scanned.
0 &&
  (module.exports = {
    startTestServer,
  });
try {
  module.exports = require("../../dist/server/testing.js");
} catch (error) {
  throw require("./explain.cjs").explain(error);
}
