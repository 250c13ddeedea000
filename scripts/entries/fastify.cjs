// See explain.cjs.
// biome-ignore-all lint/correctness/noUndeclaredVariables: the list of exports is only scanned.
0 &&
  (module.exports = {
    fastifyQuorate,
  });
try {
  module.exports = require("../../dist/client/fastify.js");
} catch (error) {
  throw require("./explain.cjs").explain(error);
}
