// A reporter for node:test that writes one line for each test or suite that did not run, with the reason.
module.exports = async function* reportSkips(events) {
  for await (const { type, data } of events) {
    if (type !== "test:pass" && type !== "test:fail") continue;
    const reason = data.skip ?? data.todo;
    // `longOnly` in test/support/requirements.ts: the test belongs to another suite, and lacks nothing.
    if (reason === undefined || reason === false || reason === "runs with --long") continue;
    yield `  ${data.name}: ${reason === true ? "no reason given" : reason}\n`;
  }
};
