// Generates programs with a signal handler of their own, for comparison.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { backgrounds, observe, observeBaseline } from "./comparison.ts";

const listenings = {
  "on, before Quorate": "process.on(signal, handler); await probe.start(server);",
  "once, before Quorate": "process.once(signal, handler); await probe.start(server);",
  "on, after Quorate": "await probe.start(server); process.on(signal, handler);",
  prepended: "await probe.start(server); process.prependOnceListener(signal, handler);",
  "replacing all": "await probe.start(server); process.removeAllListeners(signal).on(signal, handler);",
  "replacing one": `const first = () => process.exit(9);
    process.once(signal, first); await probe.start(server); process.off(signal, first).on(signal, handler);`,
  "only if alone": `await probe.start(server);
    process.on(signal, (own = (...args) => process.listenerCount(signal) === 1 && handler(...args)));`,
};

const endings = {
  "process.exit": "await probe.cleanup(); process.exit(3);",
  "raising the signal": "await probe.cleanup(); process.off(signal, own).kill(process.pid, signal);",
  "an empty event loop": "await probe.cleanup(); process.exitCode = 4;",
  "an uncaught error": 'await probe.cleanup(); setInterval(() => {}, 1000); throw new Error("failed");',
  "a cleanup in beforeExit": 'process.once("beforeExit", () => probe.cleanup());',
  "closing the service": "await probe.cleanup(); await probe.close(); process.exit(0);",
};

const programOf = (signal: string, listening: string, ending: string): string => `
  import { createServer } from "node:http";
  import { setTimeout as sleep } from "node:timers/promises";
  const server = createServer(async (request, response) => response.end(await probe.respond(request.url)));
  server.listen(process.env.PORT, "127.0.0.1");
  const [signal, exit] = ["${signal}", process.exit];
  let own = handler;
  async function handler(name, number) {
    if (name !== signal || !number || process.exit !== exit) console.log("probe: the handler sees a difference");
    // Behind a load balancer, an application keeps serving for a while.
    await sleep(100, undefined, { ref: false });
    await new Promise((resolve, reject) => server.close((error) => (error ? reject(error) : resolve())));
    ${ending}
  }
  ${listening}`;

/**
 * Seven rounds cover each ending with each way of listening and with each background. One round covers each ending.
 */
export function compareHandlers(rounds: readonly number[]): void {
  test("a program with its own signal handler stops as it does without Quorate", { concurrency: 2 }, async (t) => {
    await using server = await quorateTarget().start();
    await using client = await connect(server.endpoint);
    const cluster = { endpoint: server.endpoint, client };
    const cases = rounds.flatMap((round) =>
      Object.entries(endings).map(([ending, endingCode], index) => {
        const [listening, listeningCode] = Object.entries(listenings)[(round + index) % 7]!;
        const background = backgrounds[(round + 2 * index + 4) % 7]!;
        const signal = round % 3 === 2 ? "SIGINT" : "SIGTERM";
        const args = ["--input-type=module", "-e", programOf(signal, listeningCode, endingCode)];
        return t.test(`${signal} ${listening}; ends by ${ending}; in the background: ${background}`, async () => {
          const trial = { args, signal, background } as const;
          const baseline = await observeBaseline(cluster, trial);
          for (const use of ["service", "named"] as const) {
            assert.deepEqual({ use, ...(await observe(cluster, trial, use)).outcome }, { use, ...baseline.outcome });
          }
        });
      }),
    );
    await Promise.all(cases);
  });
}
