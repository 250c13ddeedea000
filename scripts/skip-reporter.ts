// A reporter for node:test that writes one line for each test or suite that did not run, with the reason.
import type { TestEvent } from "node:test/reporters";

// biome-ignore lint/style/noDefaultExport: node:test loads the default export of a reporter.
export default async function* reportSkips(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const { type, data } of events) {
    if (type !== "test:pass" && type !== "test:fail") continue;
    const reason = data.skip ?? data.todo;
    // `longOnly` and `withExternalData` in test/support: the test belongs to another kind of run, and lacks no program.
    if (reason === undefined || reason === false || String(reason).startsWith("runs with ")) continue;
    yield `  ${data.name}: ${reason === true ? "no reason given" : reason}\n`;
  }
}
